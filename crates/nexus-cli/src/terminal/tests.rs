//! Tests the escaping of output for a terminal.

use super::*;

#[test]
fn content_is_escaped_the_same_wherever_its_pieces_end() {
    let content = ["é\t€\r\n\r\u{202e}\u{9b}\x1b[1m".as_bytes(), b"\xff\xe2"].concat();
    for size in 1..=content.len() {
        let mut pieces = ChunkEscaper::default();
        let shown: String = content.chunks(size).map(|it| pieces.push(it)).collect();
        assert_eq!(
            shown + &pieces.finish(),
            "é\t€\r\n\\r\\u{202e}\\u{9b}\\u{1b}[1m\\xff\\xe2"
        );
    }
}

#[test]
fn escaped_json_means_the_same() {
    let value = serde_json::json!({"a\u{202e}": "\x1b\x7f\u{9b}\\\u{2066}"});
    let shown = escaped_json(&value.to_string());
    assert!(shown.is_ascii() && !shown.contains(is_unsafe), "{shown}");
    assert_eq!(shown.parse::<serde_json::Value>().unwrap(), value);
}
