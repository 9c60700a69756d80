//! Tests the parsing of schemas, and the errors for invalid ones.

use super::*;

/// Invalid schemas, each with the line and column of the error and a part of its message. The test
/// puts the line `definition user {}` before each schema.
const MISTAKES: [(&str, usize, usize, &str); 21] = [
    (
        "definition a { relation b: c }",
        2,
        28,
        "no definition is named `c`",
    ),
    (
        "definition a { relation b: user\n permission c = d }",
        3,
        17,
        "no relation or permission `d`",
    ),
    ("definition a { permission b = c ^ d }", 2, 33, "found `^`"),
    (
        "definition a { permission b = nil\n permission b = nil }",
        3,
        13,
        "defined twice",
    ),
    ("definition user {}", 2, 12, "defined twice"),
    (
        "definition a { relation b: user with expiration }",
        2,
        38,
        "use expiration",
    ),
    (
        "definition a { relation b: user with c }",
        2,
        38,
        "no caveat is named `c`",
    ),
    (
        "definition a { relation b: user\n permission c = b->d }",
        3,
        20,
        "no subject type of `b`",
    ),
    (
        "definition a { relation b: a:*\n permission c = b->c }",
        3,
        17,
        "allows a wildcard",
    ),
    (
        "definition a { relation b: a\n permission c = b\n permission d = c->b }",
        4,
        17,
        "`c` is computed",
    ),
    (
        "definition a { relation b: a\n permission c = b->b->b }",
        3,
        21,
        "cannot be chained",
    ),
    (
        "definition a { relation b: a\n permission c = b.some(b) }",
        3,
        19,
        ".any()",
    ),
    (
        "definition a { relation b: user\n permission c = b - c }",
        3,
        13,
        "depends on the permission that excludes it",
    ),
    ("use magic", 2, 5, "use magic"),
    ("import \"other.zed\"", 2, 1, "not supported"),
    (
        "caveat c(a number) { a > 1 }",
        2,
        12,
        "unknown parameter type `number`",
    ),
    ("caveat c(a int) { a > b }", 2, 23, "`b` is not defined"),
    ("caveat c(a int) { a + 1 }", 2, 21, "must evaluate to bool"),
    ("caveat c(a int) { a == 'x' }", 2, 21, "cannot combine"),
    ("caveat c(a int) { a ==", 2, 17, "not closed"),
    ("/* a", 2, 1, "not closed"),
];

/// A schema that makes no sense is refused where it is wrong, with what to do about it.
#[test]
fn errors_say_where_and_what_to_do() {
    for (text, line, column, part) in MISTAKES {
        let error = Schema::parse(&format!("definition user {{}}\n{text}")).expect_err(text);
        let facts = [error.fact("line"), error.fact("column")]
            .map(|fact| fact.unwrap_or_default().to_owned());
        assert_eq!(
            facts,
            [line.to_string(), column.to_string()],
            "{text}: {error}"
        );
        assert!(error.message().contains(part), "{text}: {error}");
    }
}

/// `+` binds tighter than `&`, and `&` tighter than `-`, as in SpiceDB.
#[test]
fn operators_bind_as_in_spicedb() {
    let written =
        read("definition a { permission b = c & d + e - f & g }").expect("it is well formed");
    let value = format!("{:?}", written.definitions[0].members[0].value);
    let signs: Vec<&str> = ["Exclusion", "Intersection", "Named", "Union"]
        .into_iter()
        .filter(|sign| value.contains(sign))
        .collect();
    assert_eq!(signs, ["Exclusion", "Intersection", "Named", "Union"]);
    assert!(
        value.starts_with("Exclusion(Intersection([Named(Word { text: \"c\""),
        "{value}"
    );
    assert!(value.contains("Union([Named(Word { text: \"d\""), "{value}");
}

#[test]
fn an_openfga_model_is_a_schema() {
    let model = "model
  schema 1.1
type user
type group # whoever works here
  relations
    define member: [user, group#member]
type file
  relations
    define parent: [file]
    define can-view: ([user with friday, user:*] or can-view from parent) but not blocked
    define blocked: [user]
condition friday(day: string) {
  day == \"friday\"
}
";
    let schema = Schema::parse(model).expect("it is well formed");
    schema
        .allows(&"file:a#can-view@user:ann[friday]".parse().expect("a tuple"))
        .expect("it is defined");
    let mixed = model.replace(
        "or can-view from parent) but not",
        "or can-view from parent and",
    ) + ")";
    let error = Schema::parse(&mixed).expect_err("the operators are mixed");
    assert!(error.message().contains("add parentheses"), "{error}");
}

#[test]
fn a_long_row_of_exclusions_does_not_exhaust_the_stack() {
    let row = " - b".repeat(20_000);
    let text = format!("definition t {{ relation a: t relation b: t permission p = a{row} }}");
    Schema::parse(&text).expect("it is well formed");
}
