//! Tests the parsing of actor names.

use super::*;

#[test]
fn users_and_agents_can_be_acted_for() {
    let longest = format!("user:{}", "x".repeat(ACTOR_BYTES_MAX - 5));
    for text in [
        "user:ada",
        "agent:alice",
        "agent:team:7",
        "user:zo\u{eb}",
        &longest,
    ] {
        assert_eq!(&*parse_actor(text).unwrap(), text);
    }
}

#[test]
fn what_names_nobody_is_refused() {
    let long = format!("user:{}", "x".repeat(ACTOR_BYTES_MAX - 4));
    for text in [
        "",
        "ada",
        ":ada",
        "user:",
        "User:ada",
        "group:ada",
        "system:system",
        " user:ada",
        "user: ada",
        "user:ada ",
        "user:a\nb",
        "user:a\u{7f}b",
        "user:a\u{9b}b",
        "user:a\u{2028}b",
        &long,
    ] {
        let error = parse_actor(text).unwrap_err();
        assert_eq!(
            error.kind(),
            nexus_kernel::Kind::InvalidArgument,
            "{text:?}"
        );
        assert!(error.to_string().len() < 512, "{text:?}");
    }
}

#[test]
fn who_is_looked_for_is_named_with_a_kind() {
    for text in ["user:ada", "agent:alice", "system:system", "user:ada b"] {
        check_actor(text).unwrap();
    }
    for text in ["", "bob", "agent:", "robot:bob", "Agent:bob"] {
        let error = check_actor(text).unwrap_err();
        assert_eq!(error.kind(), nexus_kernel::Kind::InvalidArgument);
        assert!(error.to_string().contains("agent:ID or user:ID"), "{error}");
    }
}
