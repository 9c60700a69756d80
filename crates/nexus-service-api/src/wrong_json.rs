//! Rewords JSON parsing errors so that they name JSON types instead of Rust types.

use std::fmt::Display;

/// The parser's names for types, and the JSON values that they correspond to. `u` stands for `u8`
/// to `usize`, and `i` and `f` work in the same way. An entry that ends in a space is followed by a
/// name.
const TYPES: [(&str, &str); 11] = [
    ("struct ", "an object"),
    ("internally tagged enum ", "an object"),
    ("a map", "an object"),
    ("a sequence", "an array"),
    ("a tuple of size ", "an array of the right length"),
    ("enum ", "a string"),
    ("string or map", "a string"),
    ("variant identifier", "a string"),
    ("u", "a whole number from 0 up"),
    ("i", "a whole number"),
    ("f", "a number"),
];

/// Returns a parser's error message, reworded for the client that sent the JSON.
#[must_use]
pub fn in_words(error: &impl Display) -> String {
    let message = { error.to_string() }.replace("unknown variant", "unknown value");
    let Some((found, rest)) = message.split_once(", expected ") else {
        return message;
    };
    if !found.starts_with("invalid ") {
        return message;
    }
    let (expected, place) = rest.split_at(rest.rfind(" at line ").unwrap_or(rest.len()));
    let known = TYPES.iter().find(|(theirs, _)| is_type(expected, theirs));
    let expected = known.map_or(expected, |(_, ours)| ours);
    let found =
        { found.replace("type: sequence", "type: array") }.replace("type: map", "type: object");
    format!("{found}, expected {expected}{place}")
}

fn is_type(expected: &str, theirs: &str) -> bool {
    match expected.strip_prefix(theirs) {
        Some(rest) if theirs.len() == 1 => rest == "size" || rest.parse::<u8>().is_ok(),
        Some(rest) => rest.is_empty() || theirs.ends_with(' '),
        None => false,
    }
}
