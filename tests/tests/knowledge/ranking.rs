//! Tests the order of hits in source code, and quoted phrases.

use nexus_tests::Home;

use super::{answer, found, write};

#[test]
fn definitions_directories_and_phrases_decide_the_hits() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    for (path, text) in [
        (
            "/CHANGELOG.md",
            "# rotate_keys\n\n`Vault::rotate_keys` rotates keys faster.\n",
        ),
        (
            "/tests/rotate_keys.rs",
            "fn rotate_keys_twice() {\n    Vault::rotate_keys();\n    Vault::rotate_keys();\n}\n",
        ),
        (
            "/src/lib.rs",
            "impl Vault {\n    fn open() {}\n    /// Replaces every secret.\n    fn rotate_keys() {\n    }\n    fn close() {}\n}\n",
        ),
        ("/billing/a.txt", "Retry twice after a period of notice."),
        ("/shipping/a.txt", "Retry once after the notice period."),
    ] {
        write(&cli, path, text);
    }
    for query in ["rotate_keys", "rotateKeys", "Vault::rotate_keys", "secret"] {
        let hit = &answer(&cli, &format!("search --wait {query}"))["hits"][0];
        assert_eq!(hit["heading"], "impl Vault > fn rotate_keys()", "{query}");
        assert_eq!(hit["first_line"], 3, "{query}");
    }
    assert_eq!(found(&cli, "billing retry")[0], "/billing/a.txt");
    assert_eq!(found(&cli, "shipping retry")[0], "/shipping/a.txt");
    assert_eq!(found(&cli, "\"notice period\""), ["/shipping/a.txt"]);
    assert_eq!(found(&cli, "retry “period of notice”"), ["/billing/a.txt"]);
    assert_eq!(found(&cli, "\"notice period").len(), 2);
}
