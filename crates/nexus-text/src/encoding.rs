//! Decodes text files, and encodes them again without changing a byte that was not edited.

use std::collections::BTreeMap;

use encoding_rs::{ISO_2022_JP, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

pub(crate) mod detect;

pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

/// UTF-8, UTF-16 in one byte order, or a legacy code page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl Encoding {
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

    /// Returns whether this is a code page. A file does not name its code page, so it is a guess.
    #[must_use]
    pub fn is_code_page(self) -> bool {
        !self.is_utf8() && !self.is_utf16()
    }

    fn is_utf16(self) -> bool {
        self.0 == UTF_16LE || self.0 == UTF_16BE
    }

    /// Decodes bytes, unless encoding the text would give other bytes.
    #[must_use]
    pub fn decode(self, bytes: &[u8]) -> Option<String> {
        let text = self
            .0
            .decode_without_bom_handling_and_without_replacement(bytes)?;
        // Some Asian code pages have two codes for one character.
        let is_exact = !self.is_code_page() || *self.0.encode(&text).0 == *bytes;
        is_exact.then(|| text.into_owned())
    }

    /// Returns a warning if changing `old` to `new` adds a character whose bytes depend on a guess.
    #[must_use]
    pub fn warning(self, old: &str, new: &str) -> Option<String> {
        if !self.is_code_page() {
            return None;
        }
        let mut added = BTreeMap::<char, i64>::new();
        for (text, step) in [(old, -1), (new, 1)] {
            for character in text.chars().filter(|it| !it.is_ascii()) {
                *added.entry(character).or_default() += step;
            }
        }
        let (character, _) = added.into_iter().find(|(_, count)| *count > 0)?;
        Some(format!(
            "the file's encoding was guessed to be {}; if it is another, new characters such as \
             {character:?} will be read wrongly, so undo the edit and convert the file to UTF-8",
            self.name()
        ))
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

/// A text that encodes to exactly the bytes from which it was decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The text, which starts with U+FEFF if the file has a byte order mark.
    pub text: String,
    /// The encoding.
    pub encoding: Encoding,
}

impl Decoded {
    /// Detects the encoding and decodes. Returns `None` for binary data that is not valid UTF-8,
    /// and for text that is damaged or mixes encodings.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Option<Self> {
        if detect::is_iso_2022(bytes) {
            return Self::with(Encoding(ISO_2022_JP), bytes);
        }
        Self::unicode(bytes).or_else(|| {
            (detect::is_legacy_text(bytes) && detect::is_in_code_page(bytes))
                .then(|| Self::with(Encoding(detect::code_page(bytes)), bytes))?
        })
    }

    pub(crate) fn with(encoding: Encoding, bytes: &[u8]) -> Option<Self> {
        let text = encoding.decode(bytes)?;
        Some(Self { text, encoding })
    }

    fn unicode(bytes: &[u8]) -> Option<Self> {
        let wide = detect::wide(bytes).and_then(|it| Self::with(Encoding(it), bytes));
        // Without a byte order mark, a table of small numbers starts as UTF-16 does.
        wide.filter(|it| it.has_mark() || it.has_only_lines())
            .or_else(|| Self::with(Encoding(UTF_8), bytes))
    }

    /// Returns whether the text has a line break, and no control character of binary data.
    fn has_only_lines(&self) -> bool {
        self.text.contains('\n') && !self.text.bytes().any(detect::is_control)
    }

    /// Returns whether the file starts with a byte order mark.
    #[must_use]
    pub fn has_mark(&self) -> bool {
        self.text.starts_with(BYTE_ORDER_MARK)
    }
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
        let decoded = Decoded::unicode(bytes).or_else(|| {
            // A few random bytes, such as a key, can pass for one line of text.
            let is_text = bytes.contains(&b'\n') && detect::is_legacy_text(bytes);
            is_text.then(|| Decoded::with(Encoding(WINDOWS_1252), bytes))?
        })?;
        let Decoded { text, encoding } = &decoded;
        let has_mark = encoding.is_utf16() && decoded.has_mark();
        if encoding.is_utf8() && text.is_ascii() {
            self.has_ascii |= !text.is_empty();
        } else if self.encoding.is_none() {
            (self.encoding, self.has_mark) = (Some(*encoding), has_mark);
        } else if (self.encoding, self.has_mark) != (Some(*encoding), has_mark) {
            return None;
        }
        let is_mixed = self.has_ascii && self.encoding().is_utf16();
        let is_binary = text.contains('\0') || has_mark && text.bytes().any(detect::is_control);
        (!is_mixed && !is_binary).then(|| match has_mark {
            true => without_mark(decoded),
            false => decoded.text,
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
    Decoded::unicode(bytes).map(without_mark)
}

pub(crate) fn without_mark(mut decoded: Decoded) -> String {
    if decoded.has_mark() {
        decoded.text.remove(0);
    }
    decoded.text
}

#[cfg(test)]
mod tests;
