//! Tests the replacement of unpaired UTF-16 surrogates in the JSON of MCP messages.

use nexus_server::for_tests::replaced;

#[test]
fn only_halves_are_replaced() {
    let cases = [
        (r#""a\ud83d""#, r#""a\ufffd""#),
        (r#""\uDE00 \ud83d\n""#, r#""\ufffd \ufffd\n""#),
        (r#""\ud83d\ud83d\ude00""#, r#""\ufffd\ud83d\ude00""#),
        (
            r#""\ud83d\ude00 \\ud83d \u00e9""#,
            r#""\ud83d\ude00 \\ud83d \u00e9""#,
        ),
        (r#""\"#, r#""\"#),
        (r#""\ud8"#, r#""\ud8"#),
    ];
    for (sent, taken) in cases {
        assert_eq!(replaced(sent.into()), taken, "{sent}");
    }
}
