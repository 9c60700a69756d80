//! Halves of characters. JSON writes a character beyond the first 65,536 as two escapes, and who cuts a text
//! between them sends one alone. No text of this system can hold that: it becomes U+FFFD, as wherever
//! JavaScript writes text out, and the message is not lost for it.

use bytes::Bytes;
use memchr::memchr;

/// The length of an escape, as `\ud83d`.
const ESCAPE: usize = 6;

/// The same JSON, with U+FFFD for each half without its other half.
pub fn replaced(json: Bytes) -> Bytes {
    let mut halves = Vec::new();
    let mut from = 0;
    while let Some(found) = json.get(from..).and_then(|rest| memchr(b'\\', rest)) {
        let at = from + found;
        from = match half(&json[at..]) {
            None => at + 2,
            Some(Half::First) if matches!(half(&json[at + ESCAPE..]), Some(Half::Second)) => {
                at + 2 * ESCAPE
            }
            Some(_) => {
                halves.push(at);
                at + ESCAPE
            }
        };
    }
    if halves.is_empty() {
        return json;
    }
    let mut whole = json.to_vec();
    for at in halves {
        whole[at..at + ESCAPE].copy_from_slice(b"\\ufffd");
    }
    whole.into()
}

enum Half {
    First,
    Second,
}

/// Which half the escape at the beginning of `json` is.
fn half(json: &[u8]) -> Option<Half> {
    let digits = json.get(..ESCAPE)?.strip_prefix(b"\\u")?;
    match (digits[0], digits[1]) {
        (b'd' | b'D', b'8' | b'9' | b'a' | b'b' | b'A' | b'B') => Some(Half::First),
        (b'd' | b'D', b'c'..=b'f' | b'C'..=b'F') => Some(Half::Second),
        _ => None,
    }
}
