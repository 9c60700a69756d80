//! Quotes text: why an edit did not match, commands that the user can copy, and paths in globs.

use crate::EditDifference;

/// The maximum number of characters that a message quotes.
const SHOWN_CHARS_MAX: usize = 200;

impl std::fmt::Display for EditDifference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (quoted, found) = (shown(&self.quoted), shown(&self.found));
        match (self.quoted.as_str(), self.found.as_str()) {
            (_, "") => write!(f, "line {} doesn't have {quoted}", self.line),
            ("", _) => write!(f, "line {} has {found}, which the edit lacks", self.line),
            _ => write!(
                f,
                "line {} has {found} where the edit has {quoted}",
                self.line
            ),
        }
    }
}

/// Quotes a text for a message. Long text is truncated, and text with invisible characters is
/// escaped.
#[must_use]
pub fn shown(text: &str) -> String {
    let mut start: String = text.chars().take(SHOWN_CHARS_MAX).collect();
    if start.len() < text.len() {
        start.push('\u{2026}');
    }
    let is_seen = |c: char| matches!(c, '"' | '\'' | '\\') || c.escape_debug().len() == 1;
    match !start.trim().is_empty() && start.chars().all(is_seen) {
        true => format!("`{start}`"),
        false => format!("{start:?}"),
    }
}

/// Whether a character is a control character, changes the direction of text, or separates lines in Unicode only.
#[must_use]
pub fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Quotes text as one shell word, for a command that the user can copy.
#[must_use]
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+@%:,=".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(is_unsafe) {
        return format!("'{}'", text.replace('\'', "'\\''"));
    }
    let escaped = text.chars().map(|c| match c {
        '\'' | '\\' => format!("\\{c}"),
        c if is_unsafe(c) => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    });
    format!("$'{}'", escaped.collect::<String>())
}

/// Returns a glob that matches exactly this path.
#[must_use]
pub fn literal_glob(path: &str) -> String {
    let mut glob = String::with_capacity(path.len());
    for character in path.chars() {
        glob.extend("*?[]{}!,\\".contains(character).then_some('\\'));
        glob.push(character);
    }
    glob
}
