//! Detects whether bytes are text and in which encoding: UTF-8, UTF-16 or a legacy code page.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, ISO_2022_JP, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// The number of bytes that are sampled to detect a code page.
const SAMPLE_BYTES: usize = 64 << 10;
/// The longest run of bytes without white space that is taken for text in a code page.
const WORD_BYTES_MAX: usize = 8 << 10;
const ESCAPE: u8 = 0x1b;
const DELETE: u8 = 0x7f;

/// Returns whether a file that starts with `head` is text.
pub(crate) fn is_text(head: &[u8]) -> bool {
    // Zero bytes alone do not make a file binary: after a crash, a log file can contain a range of
    // zeros with valid UTF-8 around it.
    let is_unlike_utf8 =
        || head.contains(&0) && str::from_utf8(head).is_err_and(|why| why.error_len().is_some());
    let runs = head.chunk_by(|a, b| *a == 0 && *b == 0).map(|run| &run[0]);
    wide(head).is_some()
        || !is_unlike_utf8()
            && runs.clone().filter(|byte| is_control(**byte)).count() * 32 <= runs.count()
}

/// Returns whether a file that starts with `head` can be text that is merged. Most binary files have
/// a NUL byte near the start.
#[must_use]
pub fn may_be_text(head: &[u8]) -> bool {
    !head.contains(&0) || wide(head).is_some()
}

pub(super) fn is_control(byte: u8) -> bool {
    matches!(byte, 0..=6 | 14..=25 | 28..=31)
}

/// Returns whether bytes that are not Unicode are surely text. This is stricter than [`is_text`],
/// because an edit or a merge would destroy any other file.
pub(crate) fn is_legacy_text(bytes: &[u8]) -> bool {
    !matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
        && !bytes.starts_with(b"%PDF-")
        && !bytes.iter().any(|byte| is_control(*byte) || *byte == DELETE)
        && bytes.iter().any(u8::is_ascii)
        // Raw pixels and samples can lack small values.
        && bytes
            .split(u8::is_ascii_whitespace)
            .all(|word| word.len() <= WORD_BYTES_MAX || word.is_ascii())
}

/// Returns whether bytes that are not valid UTF-8 contain too little of it to be damaged UTF-8.
pub(super) fn is_in_code_page(bytes: &[u8]) -> bool {
    let (mut wrong, mut right) = (0, 0);
    for piece in bytes.utf8_chunks() {
        wrong += piece.invalid().len();
        right += piece.valid().chars().filter(|c| !c.is_ascii()).count();
    }
    // Text in a legacy code page contains a few valid UTF-8 sequences by chance.
    right * 2 < wrong
}

/// Returns whether bytes look like ASCII, but switch to an Asian character set as ISO 2022 does.
pub(super) fn is_iso_2022(bytes: &[u8]) -> bool {
    let switches = |it: &[u8]| matches!(it, [ESCAPE, b'$', b'@' | b'A' | b'B' | b'(' | b')']);
    bytes.is_ascii()
        && bytes.contains(&ESCAPE)
        && !bytes.contains(&0)
        && bytes.windows(3).any(switches)
}

/// Decodes any text for reading, without its byte order mark. Invalid bytes become U+FFFD, so the
/// result must not be written back.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    if let Some(encoding) = wide(bytes) {
        return encoding.decode(bytes).0.into_owned();
    }
    if is_iso_2022(bytes)
        && let Some(text) = ISO_2022_JP.decode_without_bom_handling_and_without_replacement(bytes)
    {
        return text.into_owned();
    }
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    if let Ok(text) = str::from_utf8(bytes) {
        return text.to_owned();
    }
    if is_in_code_page(bytes) {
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

pub(super) fn code_page(bytes: &[u8]) -> &'static Encoding {
    // The detector scores only letters, so any code page in which a symbol is a letter would win.
    if (0..bytes.len()).all(|at| bytes[at].is_ascii() || is_western_symbol(bytes, at)) {
        return WINDOWS_1252;
    }
    let sample = &bytes[Encoding::ascii_valid_up_to(bytes).saturating_sub(16)..];
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(
        &sample[..sample.len().min(SAMPLE_BYTES)],
        sample.len() <= SAMPLE_BYTES,
    );
    detector.guess(None, Utf8Detection::Deny)
}

/// Returns whether a byte is a common symbol of windows-1252, in a place that is usual for it.
fn is_western_symbol(bytes: &[u8], at: usize) -> bool {
    let (before, after) = (&bytes[..at], &bytes[at + 1..]);
    let [previous, next] = [before.last(), after.first()].map(|it| it.copied().unwrap_or(b' '));
    let follows_number = matches!(before, [.., b'0'..=b'9'] | [.., b'0'..=b'9', b' ']);
    let precedes_number = matches!(after, [b'0'..=b'9', ..] | [b' ', b'0'..=b'9', ..]);
    let follows_letter = previous.is_ascii_alphabetic();
    let letters = after
        .iter()
        .take_while(|it| it.is_ascii_alphabetic())
        .count();
    // In Asian code pages, such a byte can be the second half of a character.
    let may_be_pair = next >= b'@';
    let is_usual = match bytes[at] {
        // € ¢ £ ¥ § © ±
        0x80 | 0xa2 | 0xa3 | 0xa5 | 0xa7 | 0xa9 | 0xb1 => {
            !follows_letter && !may_be_pair && (follows_number || precedes_number)
        }
        // °
        0xb0 => !follows_letter && (!may_be_pair || letters == 1 && b"CFNESW".contains(&next)),
        // µ
        0xb5 => (follows_number || previous == b'(') && (1..=3).contains(&letters),
        // Opening quotes.
        0x91 | 0x93 => !may_be_pair || letters > 1,
        // The ellipsis, closing quotes and dashes.
        0x85 | 0x92 | 0x94 | 0x96 | 0x97 => !may_be_pair || follows_letter && letters > 0,
        _ => false,
    };
    is_usual && previous.is_ascii() && next.is_ascii()
}

/// Detects UTF-16 from a byte order mark, or from a start that consists of Latin-1 characters.
pub(crate) fn wide(bytes: &[u8]) -> Option<&'static Encoding> {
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
