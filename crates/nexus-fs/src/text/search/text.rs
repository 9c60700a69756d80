//! Decodes the bytes of a file into the UTF-8 text that is searched.
//!
//! A byte order mark selects the encoding and is removed, and UTF-16 is converted to UTF-8. The
//! `\r` of a `\r\n` line ending is dropped, so that `$` in a pattern matches both kinds of line
//! ending.

use bytes::{Buf, Bytes, BytesMut};
use memchr::memchr;

use crate::text::encoding::Encoding;

const UTF_8_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF_16_MARK_BYTES: usize = 2;

/// Decodes a file incrementally.
pub(super) struct Decoder {
    /// Whether every `\r` is kept, because the pattern searches for it.
    keeps_returns: bool,
    encoding: Option<Encoding>,
    /// Buffered bytes of an incomplete byte order mark or UTF-16 character.
    begun: BytesMut,
    /// Whether the last character was a `\r` that may be part of a line ending.
    returned: bool,
}

/// Decodes a whole file. Most files need no conversion and are not copied.
pub(super) fn decode(bytes: Bytes, keeps_returns: bool) -> Bytes {
    let (encoding, mark) = encoding(&bytes);
    let as_it_is = encoding == Encoding::Utf8 && (keeps_returns || memchr(b'\r', &bytes).is_none());
    if as_it_is {
        return bytes.slice(mark..);
    }
    let mut text = BytesMut::with_capacity(bytes.len());
    let mut decoder = Decoder::new(keeps_returns);
    decoder.push(&bytes, &mut text);
    decoder.end(&mut text);
    text.freeze()
}

/// Detects the encoding, and returns it with the length of the byte order mark.
fn encoding(bytes: &[u8]) -> (Encoding, usize) {
    let encoding = Encoding::of(bytes);
    let mark = match encoding {
        Encoding::Utf8 if bytes.starts_with(UTF_8_MARK) => UTF_8_MARK.len(),
        // This also covers any other encoding in which ASCII characters are single bytes.
        Encoding::Utf8 => 0,
        Encoding::Utf16Le | Encoding::Utf16Be => UTF_16_MARK_BYTES,
    };
    (encoding, mark)
}

impl Decoder {
    pub(super) fn new(keeps_returns: bool) -> Self {
        Self {
            keeps_returns,
            encoding: None,
            begun: BytesMut::new(),
            returned: false,
        }
    }

    /// Decodes the next bytes and appends them to `text`.
    pub(super) fn push(&mut self, bytes: &[u8], text: &mut BytesMut) {
        if self.encoding == Some(Encoding::Utf8) {
            return self.lines(bytes, text);
        }
        self.begun.extend_from_slice(bytes);
        if self.encoding.is_some() || self.begun.len() >= UTF_8_MARK.len() {
            self.begun(text, false);
        }
    }

    /// Appends whatever was still buffered at the end of the file.
    pub(super) fn end(&mut self, text: &mut BytesMut) {
        self.begun(text, true);
        if std::mem::take(&mut self.returned) {
            text.extend_from_slice(b"\r");
        }
    }

    fn begun(&mut self, text: &mut BytesMut, at_end: bool) {
        let mut bytes = std::mem::take(&mut self.begun);
        let encoding = *self.encoding.get_or_insert_with(|| {
            let (encoding, mark) = encoding(&bytes);
            bytes.advance(mark);
            encoding
        });
        let of_unit = match encoding {
            Encoding::Utf8 => return self.lines(&bytes, text),
            Encoding::Utf16Le => u16::from_le_bytes,
            Encoding::Utf16Be => u16::from_be_bytes,
        };
        let whole = if at_end {
            bytes.len()
        } else {
            whole_characters(&bytes, of_unit)
        };
        self.begun = bytes.split_off(whole);
        let units = bytes.chunks(2).map(|unit| match unit {
            [one, two] => of_unit([*one, *two]),
            // Half a code unit at the end of the file decodes to the replacement character.
            _ => 0xD800,
        });
        let decoded = char::decode_utf16(units);
        let decoded = decoded.map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER));
        self.lines(decoded.collect::<String>().as_bytes(), text);
    }

    /// Appends text, converting `\r\n` to `\n` unless carriage returns are kept.
    fn lines(&mut self, mut bytes: &[u8], text: &mut BytesMut) {
        if self.keeps_returns || bytes.is_empty() {
            return text.extend_from_slice(bytes);
        }
        if std::mem::take(&mut self.returned) && !bytes.starts_with(b"\n") {
            text.extend_from_slice(b"\r");
        }
        while let Some(at) = memchr(b'\r', bytes) {
            let (before, rest) = bytes.split_at(at);
            text.extend_from_slice(before);
            bytes = &rest[1..];
            match bytes.first() {
                Some(b'\n') => {}
                Some(_) => text.extend_from_slice(b"\r"),
                None => self.returned = true,
            }
        }
        text.extend_from_slice(bytes);
    }
}

/// Returns how many bytes form complete UTF-16 characters, excluding a trailing half unit or high
/// surrogate.
fn whole_characters(bytes: &[u8], of_unit: fn([u8; 2]) -> u16) -> usize {
    let units = bytes.len() / 2 * 2;
    let last = bytes[..units].last_chunk().map(|unit| of_unit(*unit));
    match last {
        Some(0xD800..0xDC00) => units - 2,
        _ => units,
    }
}

#[cfg(test)]
mod tests;
