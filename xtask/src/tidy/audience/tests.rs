use super::super::tests::file;
use super::*;

const ROOT: &str = "crates/nexus-fs/src/lib.rs";

#[test]
fn a_crate_that_names_its_audience_is_accepted() {
    for text in [
        "//! Files. This crate is meant for users who embed Nexus.\n",
        "//! Files.\n//!\n//! This crate is internal to Nexus.\n",
        "//! Files. This crate is\n//! internal to Nexus.\n",
    ] {
        assert_eq!(finding(&file(ROOT, text)), None, "{text}");
    }
}

#[test]
fn a_crate_that_names_no_audience_or_both_is_reported() {
    for text in [
        "",
        "//! Files.\n",
        "//! Files.\n\nmod inner {\n//! This crate is internal to Nexus.\n}\n",
        "//! This crate is meant for users. This crate is internal to Nexus.\n",
    ] {
        let found = finding(&file(ROOT, text)).expect(text);
        assert_eq!(found.path, ROOT);
        assert!(found.message.contains(FOR_USERS), "{found}");
    }
}

#[test]
fn other_files_need_no_audience() {
    for path in [
        "crates/nexus-fs/src/zone.rs",
        "crates/nexus-fs/tests/example/src/lib.rs",
        "tests/src/lib.rs",
    ] {
        assert_eq!(finding(&file(path, "//! Files.\n")), None, "{path}");
    }
}
