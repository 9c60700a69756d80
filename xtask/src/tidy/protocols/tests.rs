use super::super::tests::file;
use super::*;

fn lines(path: &str, text: &str) -> Vec<usize> {
    let found = findings(&file(path, text));
    found.iter().map(|finding| finding.line).collect()
}

const USES: &str = "use nexus_fs::{At, Session};\n\nlet files = zone\n    .session(context);\n";

#[test]
fn a_session_in_protocol_code_is_found() {
    for protocol in ["jsonrpc", "mcp-engine", "server"] {
        let path = format!("crates/nexus-{protocol}/src/files.rs");
        assert_eq!(lines(&path, USES), [1, 4]);
    }
}

#[test]
fn the_application_and_tests_may_use_a_session() {
    assert!(lines("crates/nexus-app/src/files.rs", USES).is_empty());
    assert!(lines("crates/nexus-mcp-engine/src/files/tests.rs", USES).is_empty());
    let inline = format!("#[cfg(test)]\nmod tests {{\n{USES}}}\n");
    assert!(lines("crates/nexus-mcp-engine/src/files.rs", &inline).is_empty());
}

#[test]
fn comments_strings_and_longer_names_are_not_found() {
    let text = "/// No `Session` here.\nlet header = \"Mcp-Session-Id\";\nstruct SessionId;\n";
    assert!(lines("crates/nexus-mcp-engine/src/http.rs", text).is_empty());
}
