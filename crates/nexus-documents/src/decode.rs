//! Decodes the characters of text formats.

pub(crate) use nexus_text::decode_lossy as text;

/// Replaces the escape sequences in JSON with their characters, and keeps line numbers unchanged.
/// Python, for example, writes every accented letter as an escape such as `\u00e9`.
pub(crate) fn without_escapes(json: String) -> String {
    if !json.contains('\\') {
        return json;
    }
    let (mut text, mut rest) = (String::with_capacity(json.len()), json.as_str());
    while let Some(at) = rest.find('\\') {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        // Try a surrogate pair, then a single `\u` escape, then a one-letter escape.
        let escape = [12, 6, 2].into_iter().find_map(|length| {
            let character: char =
                serde_json::from_str(&format!("\"{}\"", rest.get(..length)?)).ok()?;
            Some((character, length))
        });
        let (character, length) = escape.unwrap_or(('\\', 1));
        text.push(if character.is_control() {
            ' '
        } else {
            character
        });
        rest = &rest[length..];
    }
    text + rest
}
