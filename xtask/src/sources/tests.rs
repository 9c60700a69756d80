use super::*;

fn tests_in(files: &[(&str, &str)]) -> Tests {
    let read = |path: &str| {
        let file = files.iter().find(|(name, _)| *name == path);
        file.map(|(_, text)| (*text).to_owned())
    };
    tests(files[0].0, &read)
}

#[test]
fn a_test_is_named_by_the_modules_around_it() {
    let root = "pub(crate) mod a;\n#[path = \"../b.rs\"]\nmod other;\nfn helper() {}";
    let a = "mod inner {\n    mod deep;\n    #[test]\n    fn one() {\n    }\n}\n\
             #[tokio::test(start_paused = true)]\n#[should_panic]\nasync fn two() {}\nfn helper() {}";
    let found = tests_in(&[
        ("src/lib.rs", root),
        ("src/a.rs", a),
        ("src/a/inner/deep.rs", "#[test]\nfn three() {}"),
        ("b.rs", "#[test]\nfn four() {}"),
        ("src/main.rs", "#[test]\nfn of_another_target() {}"),
    ]);
    let expected = [
        "a::inner::deep::three",
        "a::inner::one",
        "a::two",
        "other::four",
    ];
    assert_eq!(found.names, expected);
}

#[test]
fn the_tests_of_a_contract_macro_are_found() {
    let found = tests_in(&[
        (
            "lib.rs",
            "mod fast {\n    nexus_testkit::cache_contract!(new());\n}",
        ),
        (
            "crates/nexus-testkit/src/cache.rs",
            "clauses! { a_key_expires, }",
        ),
    ]);
    assert_eq!(found.names, ["fast::a_key_expires"]);
}

#[test]
fn only_code_that_rustdoc_compiles_is_a_doctest() {
    for (text, expected) in [
        ("/// ```\n/// f();\n/// ```", true),
        ("    //! ```rust,no_run\n    //! ```", true),
        ("/// Like this:\n///\n///     f();", true),
        ("/// ```text\n/// a\n/// ```\n/// ```\n/// ```", true),
        ("/// ```text\n///\n///     a\n/// ```", false),
        ("/// ```ignore\n/// f();\n/// ```", false),
        ("// ```\n// f();\n// ```", false),
    ] {
        assert_eq!(has_doctest(text), expected, "{text}");
    }
}
