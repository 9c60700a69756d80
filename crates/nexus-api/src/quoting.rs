//! Formats quoted text for the messages that explain why an edit did not match.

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
