//! Decodes text files, and encodes them again without changing a byte that was not edited.

use std::borrow::Cow;

use encoding_rs::{UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252, X_USER_DEFINED};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use self::choice::{Basis, Detected};

mod chance;
pub(crate) mod choice;
mod declared;
pub(crate) mod detect;
mod frequent;
mod guess;

pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

/// UTF-8, UTF-16 in one byte order, or a legacy code page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl Serialize for Encoding {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Encoding {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        Self::called(&name).ok_or_else(|| de::Error::custom("unknown encoding"))
    }
}

impl Encoding {
    /// Returns the encoding that has this label in the WHATWG Encoding Standard, or this name in
    /// Windows or Python.
    #[must_use]
    pub fn called(label: &str) -> Option<Self> {
        let label = label.trim().to_ascii_lowercase();
        let standard = match label.replace(['-', '_'], "").as_str() {
            "cp874" => "windows-874",
            "cp932" => "shift_jis",
            "cp936" => "gbk",
            "cp949" | "euckr" => "euc-kr",
            "cp950" => "big5",
            "eucjp" => "euc-jp",
            "latin1" => "latin1",
            _ => &label,
        };
        let found = encoding_rs::Encoding::for_label_no_replacement(standard.as_bytes());
        found.filter(|it| *it != X_USER_DEFINED).map(Self)
    }

    /// Returns a decoder for a file that is read in pieces. It removes the byte order mark.
    #[must_use]
    pub fn stream(self) -> StreamDecoder {
        StreamDecoder(self.0.new_decoder_with_bom_removal())
    }

    /// Returns the name in the WHATWG Encoding Standard, such as `windows-1252`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.0.name()
    }

    /// Returns whether this is UTF-8, which includes ASCII.
    #[must_use]
    pub fn is_utf8(self) -> bool {
        self.0 == UTF_8
    }

    /// Returns whether this is a legacy code page.
    #[must_use]
    pub fn is_code_page(self) -> bool {
        !self.is_utf8() && !self.is_utf16()
    }

    /// Returns whether this is UTF-16, in either byte order.
    #[must_use]
    pub fn is_utf16(self) -> bool {
        self.0 == UTF_16LE || self.0 == UTF_16BE
    }

    fn decode_valid(self, bytes: &[u8]) -> Option<Cow<'_, str>> {
        self.0
            .decode_without_bom_handling_and_without_replacement(bytes)
    }

    /// Decodes bytes, unless encoding the text would give other bytes.
    #[must_use]
    pub fn decode(self, bytes: &[u8]) -> Option<String> {
        let text = self.decode_valid(bytes)?;
        // Some Asian code pages have two codes for one character.
        let is_exact = !self.is_code_page() || *self.0.encode(&text).0 == *bytes;
        is_exact.then(|| text.into_owned())
    }

    /// Encodes a text.
    ///
    /// # Errors
    ///
    /// Returns the first character that the encoding does not have.
    pub fn encode(self, text: String) -> Result<Vec<u8>, char> {
        if self.is_utf8() {
            return Ok(text.into_bytes());
        }
        if self.is_utf16() {
            let unit: fn(u16) -> [u8; 2] = match self.0 == UTF_16LE {
                true => u16::to_le_bytes,
                false => u16::to_be_bytes,
            };
            return Ok(text.encode_utf16().flat_map(unit).collect());
        }
        // The encoder replaces what it cannot encode, sometimes without reporting it.
        let bytes = self.0.encode(&text).0;
        let decoded = self.0.decode_without_bom_handling(&bytes).0;
        let mut pairs = text.chars().zip(decoded.chars());
        match pairs.find(|(given, stored)| given != stored) {
            Some((given, _)) => Err(given),
            None => Ok(bytes.to_vec()),
        }
    }
}

/// Decodes a file piece by piece, for reading. Invalid bytes become U+FFFD.
pub struct StreamDecoder(encoding_rs::Decoder);

impl StreamDecoder {
    /// Returns the text of the next bytes. Nothing may follow the piece that `is_last`.
    pub fn push(&mut self, mut bytes: &[u8], is_last: bool) -> String {
        let mut text = String::new();
        loop {
            text.reserve(bytes.len() + 16);
            let (result, read, _) = self.0.decode_to_string(bytes, &mut text, is_last);
            if result == encoding_rs::CoderResult::InputEmpty {
                return text;
            }
            bytes = &bytes[read..];
        }
    }
}

/// A text that encodes to exactly the bytes from which it was decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The text, which starts with U+FEFF if the file has a byte order mark.
    pub text: String,
    /// The encoding, and why it was chosen.
    pub detected: Detected,
}

impl Decoded {
    /// Decodes in the encoding that [`Detected::of`] chooses. Returns `None` for binary data that
    /// is not valid UTF-8, and for text that is damaged or mixes encodings.
    #[must_use]
    pub fn of(bytes: &[u8], setting: Option<&str>) -> Option<Self> {
        let unicode = unicode(bytes);
        let is_set_text = || {
            let set = setting.and_then(Encoding::called);
            set.is_some_and(|it| it.is_utf16() || detect::is_text(bytes))
        };
        let is_text = unicode.is_some() || detect::is_legacy_text(bytes);
        let detected = (is_text || is_set_text()).then(|| Detected::of(bytes, setting))?;
        let (encoding, basis) = (detected.encoding, detected.basis);
        match unicode {
            _ if encoding.is_utf8() && detect::is_iso_2022(bytes) => None,
            Some((text, found)) if found == encoding => Some(Self { text, detected }),
            _ if encoding.is_utf16() && basis == Basis::Guess => {
                Self::with(Detected::utf8(), bytes)
            }
            _ => (is_text || basis == Basis::Set).then(|| Self::with(detected, bytes))?,
        }
    }

    /// Finds the first line of a text in a code page that keeps [`of`](Self::of) from decoding it.
    /// Returns the encoding, the line's number, and the character if the line is valid, but has
    /// the less usual of two codes for it.
    #[must_use]
    pub fn obstacle(
        bytes: &[u8],
        setting: Option<&str>,
    ) -> Option<(Encoding, usize, Option<char>)> {
        let detected = detect::is_legacy_text(bytes).then(|| Detected::of(bytes, setting))?;
        let encoding = Some(detected.encoding).filter(|it| it.is_code_page())?;
        let mut lines = bytes.split(|it| *it == b'\n').zip(1..);
        let (mut line, number) = lines.find(|(line, _)| encoding.decode(line).is_none())?;
        let text = encoding.decode_valid(line).unwrap_or_default();
        let character = text.chars().find(|it| {
            let rest = line.strip_prefix(&*encoding.0.encode(&it.to_string()).0);
            line = rest.unwrap_or(line);
            rest.is_none()
        });
        Some((encoding, number, character))
    }

    pub(crate) fn with(detected: Detected, bytes: &[u8]) -> Option<Self> {
        let text = detected.encoding.decode(bytes)?;
        Some(Self { text, detected })
    }

    /// Returns whether the file starts with a byte order mark.
    #[must_use]
    pub fn has_mark(&self) -> bool {
        self.text.starts_with(BYTE_ORDER_MARK)
    }
}

/// Decodes UTF-16 or UTF-8, and keeps the byte order mark.
fn unicode(bytes: &[u8]) -> Option<(String, Encoding)> {
    let with = |it| Some((Encoding(it).decode(bytes)?, Encoding(it)));
    // Without a byte order mark, a table of small numbers starts as UTF-16 does.
    let has_only_lines = |text: &str| text.contains('\n') && !text.bytes().any(detect::is_control);
    detect::wide(bytes)
        .and_then(with)
        .filter(|(text, _)| text.starts_with(BYTE_ORDER_MARK) || has_only_lines(text))
        .or_else(|| with(UTF_8))
}

/// Decodes the versions of one text so that their lines can be compared and combined, and encodes
/// the result.
///
/// No code page is guessed, since the guess could differ between versions. In all of them a line
/// ends with the same byte, so each byte becomes one character. The texts are not for display.
#[derive(Clone, Copy, Debug, Default)]
pub struct LineCodec {
    /// The encoding of the versions that are not ASCII.
    encoding: Option<Encoding>,
    has_ascii: bool,
    /// Whether the versions are UTF-16 with a byte order mark. It must stay at the start whatever
    /// happens to the first line, so it is not part of the texts.
    has_mark: bool,
}

impl LineCodec {
    /// Decodes a version. Returns `None` if it is binary, or is not encoded as the earlier ones are.
    /// The text never contains NUL.
    pub fn decode(&mut self, bytes: &[u8]) -> Option<String> {
        let (text, encoding) = unicode(bytes).or_else(|| {
            // A few random bytes, such as a key, can pass for one line of text.
            let is_text = bytes.contains(&b'\n') && detect::is_legacy_text(bytes);
            let latin = Encoding(WINDOWS_1252);
            is_text.then(|| Some((latin.decode(bytes)?, latin)))?
        })?;
        let has_mark = encoding.is_utf16() && text.starts_with(BYTE_ORDER_MARK);
        if encoding.is_utf8() && text.is_ascii() {
            self.has_ascii |= !text.is_empty();
        } else if self.encoding.is_none() {
            (self.encoding, self.has_mark) = (Some(encoding), has_mark);
        } else if (self.encoding, self.has_mark) != (Some(encoding), has_mark) {
            return None;
        }
        let is_mixed = self.has_ascii && self.encoding().is_utf16();
        let is_binary = text.contains('\0') || has_mark && text.bytes().any(detect::is_control);
        (!is_mixed && !is_binary).then(|| match has_mark {
            true => without_mark(text),
            false => text,
        })
    }

    /// Returns the encoding of the versions that were decoded.
    #[must_use]
    pub fn encoding(&self) -> Encoding {
        self.encoding.unwrap_or(Encoding(UTF_8))
    }

    /// Encodes a text that is made of lines of the decoded versions, and of ASCII.
    #[must_use]
    pub fn encode(&self, mut text: String) -> Option<Vec<u8>> {
        if self.has_mark {
            text.insert(0, BYTE_ORDER_MARK);
        }
        self.encoding().encode(text).ok()
    }
}

/// Decodes UTF-8, or UTF-16 as Windows writes it, and removes the byte order mark. Returns `None`
/// for other encodings, which settings must not leave to a guess, and for invalid text.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<String> {
    unicode(bytes).map(|(text, _)| without_mark(text))
}

pub(crate) fn without_mark(mut text: String) -> String {
    if text.starts_with(BYTE_ORDER_MARK) {
        text.remove(0);
    }
    text
}

#[cfg(test)]
mod tests;
