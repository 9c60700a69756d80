//! Detects whether bytes are text and in which encoding (UTF-8, UTF-16 or a legacy code page), and
//! decodes them.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The number of bytes that are sampled to detect a code page.
const SAMPLE_BYTES: usize = 64 << 10;

/// Returns whether a file that starts with `head` is text.
pub(crate) fn is_text(head: &[u8]) -> bool {
    let is_control = |byte: &&u8| matches!(byte, 0..=6 | 14..=25 | 28..=31);
    // Zero bytes alone do not make a file binary: after a crash, a log file can contain a range of
    // zeros with valid UTF-8 around it.
    let is_unlike_utf8 =
        || head.contains(&0) && str::from_utf8(head).is_err_and(|why| why.error_len().is_some());
    let runs = head.chunk_by(|a, b| *a == 0 && *b == 0).map(|run| &run[0]);
    wide(head).is_some()
        || !is_unlike_utf8() && runs.clone().filter(is_control).count() * 32 <= runs.count()
}

pub(crate) fn text(bytes: &[u8]) -> String {
    if let Some(encoding) = wide(bytes) {
        return encoding.decode(bytes).0.into_owned();
    }
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    if let Ok(text) = str::from_utf8(bytes) {
        return text.to_owned();
    }
    let (mut wrong, mut right) = (0, 0);
    for piece in bytes.utf8_chunks() {
        wrong += piece.invalid().len();
        right += piece.valid().chars().filter(|c| !c.is_ascii()).count();
    }
    // Text in a legacy code page contains a few valid UTF-8 sequences by chance.
    if right * 2 < wrong {
        return code_page(bytes)
            .decode_without_bom_handling(bytes)
            .0
            .into_owned();
    }
    // Programs that use different encodings have appended to the file, so decode each line
    // separately.
    let lines = || bytes.split_inclusive(|byte| *byte == b'\n');
    let others: Vec<u8> = lines()
        .filter(|line| str::from_utf8(line).is_err())
        .flatten()
        .copied()
        .collect();
    let mostly_right = others.utf8_chunks().any(|piece| !piece.valid().is_ascii());
    let other = if mostly_right {
        UTF_8
    } else {
        code_page(&others)
    };
    lines()
        .map(|line| {
            str::from_utf8(line)
                .map_or_else(|_| other.decode_without_bom_handling(line).0, Into::into)
        })
        .collect()
}

fn code_page(bytes: &[u8]) -> &'static Encoding {
    let sample = &bytes[Encoding::ascii_valid_up_to(bytes).saturating_sub(16)..];
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(
        &sample[..sample.len().min(SAMPLE_BYTES)],
        sample.len() <= SAMPLE_BYTES,
    );
    detector.guess(None, Utf8Detection::Deny)
}

/// Detects UTF-16 from a byte order mark, or from a start that consists of Latin-1 characters.
fn wide(bytes: &[u8]) -> Option<&'static Encoding> {
    let is_ascii = |unit: fn([u8; 2]) -> u16| {
        let start = bytes.as_chunks().0.iter().take(32);
        bytes.len() >= 16
            && start
                .map(|pair| unit(*pair))
                .all(|unit| matches!(unit, 9 | 10 | 13 | 32..=255))
    };
    match bytes {
        [0xff, 0xfe, 0, 0, ..] => None,
        [0xff, 0xfe, ..] => Some(UTF_16LE),
        [0xfe, 0xff, ..] => Some(UTF_16BE),
        _ if is_ascii(u16::from_le_bytes) => Some(UTF_16LE),
        _ => is_ascii(u16::from_be_bytes).then_some(UTF_16BE),
    }
}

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
