//! Tests the text notation of relationships.

use super::*;

fn read(text: &str) -> Tuple {
    text.parse()
        .unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// Parsing a relationship and formatting it again gives the same text.
#[test]
fn notation_goes_both_ways() {
    for text in [
        "document:plan#viewer@user:ann",
        "document:plan#viewer@user:*",
        "org/team:a|b=c#viewer@group:eng#member",
        "document:plan#viewer@user:ann[office_hours]",
        "document:plan#viewer@user:ann[near:{\"tags\":[\"]\",\"\\\"]\"]}]",
        "document:plan#viewer@user:ann[near:{\"k\":1}][expiration:2030-01-01T00:00:00Z]",
        "document:plan#viewer@user:ann@example.com[expiration:2030-01-01T00:00:00.5Z]",
    ] {
        assert_eq!(read(text).to_string(), text);
    }
    assert_eq!(read("a:b#c@d:e#...").to_string(), "a:b#c@d:e");
}

#[test]
fn a_moment_beyond_the_range_is_held_at_its_end() {
    let tuple = read("a:b#c@d:e[expiration:2323-12-01T00:00:00Z]");
    assert_eq!(tuple.expires, Some(Timestamp(i64::MAX)));
}

#[test]
fn what_is_malformed_is_refused_and_says_so() {
    for (text, part) in [
        ("document:plan", "expected type:id#relation@type:id"),
        ("document#viewer@user:ann", "invalid relationship"),
        ("document:*#viewer@user:ann", "cannot be `*`"),
        (
            "document:plan#viewer@group:*#member",
            "cannot have a `#relation`",
        ),
        ("document:plan#view er@user:ann", "a name must begin"),
        ("document:plan#viewer@user:a b", "an id must have"),
        ("document:plan#viewer@user:", "an id must have"),
        ("a:b#c@d:e[x:[1]]", "JSON object"),
        ("a:b#c@d:e[x][y]", "one caveat"),
        ("a:b#c@d:e[x", "invalid relationship"),
        ("a:b#c@d:e[expiration:tomorrow]", "2030-01-01T00:00:00Z"),
    ] {
        let error = text.parse::<Tuple>().expect_err(text);
        assert!(error.to_string().contains(part), "{text}: {error}");
    }
}
