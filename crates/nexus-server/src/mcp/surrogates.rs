//! Replaces unpaired UTF-16 surrogates in JSON. JSON escapes a character above U+FFFF as a
//! surrogate pair, and a client that truncates text between the two escapes sends a lone surrogate.
//! A Rust string cannot hold one, so it is replaced with U+FFFD, as JavaScript does when it encodes
//! text, instead of the whole message being rejected.

use bytes::Bytes;
use memchr::memchr;

/// The length of an escape such as `\ud83d`.
const ESCAPE: usize = 6;

/// Returns the JSON with each unpaired surrogate replaced by U+FFFD.
pub fn replaced(json: Bytes) -> Bytes {
    let mut surrogates = Vec::new();
    let mut from = 0;
    while let Some(found) = json.get(from..).and_then(|rest| memchr(b'\\', rest)) {
        let at = from + found;
        from = match half(&json[at..]) {
            None => at + 2,
            Some(SurrogateHalf::First)
                if matches!(half(&json[at + ESCAPE..]), Some(SurrogateHalf::Second)) =>
            {
                at + 2 * ESCAPE
            }
            Some(_) => {
                surrogates.push(at);
                at + ESCAPE
            }
        };
    }
    if surrogates.is_empty() {
        return json;
    }
    let mut whole = json.to_vec();
    for at in surrogates {
        whole[at..at + ESCAPE].copy_from_slice(b"\\ufffd");
    }
    whole.into()
}

enum SurrogateHalf {
    First,
    Second,
}

/// Returns which half of a surrogate pair the escape at the start of `json` is, if it is a
/// surrogate.
fn half(json: &[u8]) -> Option<SurrogateHalf> {
    let digits = json.get(..ESCAPE)?.strip_prefix(b"\\u")?;
    match (digits[0], digits[1]) {
        (b'd' | b'D', b'8' | b'9' | b'a' | b'b' | b'A' | b'B') => Some(SurrogateHalf::First),
        (b'd' | b'D', b'c'..=b'f' | b'C'..=b'F') => Some(SurrogateHalf::Second),
        _ => None,
    }
}
