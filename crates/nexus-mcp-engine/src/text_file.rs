//! Decides which files a model may overwrite with text, and preserves their encoding, byte order
//! mark and line endings.

use bytes::Bytes;
use nexus_api::Precondition;
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::helpers::none_if;
use nexus_types::Etag;

use crate::files::{Files, etag_of};
use crate::line_endings;

pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

/// A function that encodes a UTF-16 code unit in one byte order.
type ByteOrder = fn(u16) -> [u8; 2];

/// A plain text file, whose text can be written back without loss.
pub(crate) struct TextFile {
    /// The text, including its byte order mark if it has one.
    pub(crate) text: String,
    pub(crate) etag: Option<Etag>,
    utf16: Option<ByteOrder>,
}

impl TextFile {
    /// Decodes a file. Returns `None` for a document, any other binary file, or text in an encoding
    /// other than UTF-8 and UTF-16.
    pub(crate) fn decode(bytes: &[u8], etag: Option<Etag>) -> Option<Self> {
        let wide = |unit: fn([u8; 2]) -> u16| {
            let (units, rest) = bytes.as_chunks();
            let text: Option<String> = char::decode_utf16(units.iter().copied().map(unit))
                .map(std::result::Result::ok)
                .collect();
            // A UTF-32 byte order mark starts with the same bytes, followed by a zero.
            text.filter(|text| rest.is_empty() && !text.starts_with("\u{feff}\0"))
        };
        let (text, utf16): (_, Option<ByteOrder>) = match bytes {
            [0xff, 0xfe, ..] => (wide(u16::from_le_bytes)?, Some(u16::to_le_bytes)),
            [0xfe, 0xff, ..] => (wide(u16::from_be_bytes)?, Some(u16::to_be_bytes)),
            // A PDF or a ZIP archive can happen to be valid UTF-8.
            [b'%', b'P', b'D', b'F', b'-', ..] | [b'P', b'K', 3, 4, ..] => return None,
            _ => (std::str::from_utf8(bytes).ok()?.to_owned(), None),
        };
        Some(Self { text, etag, utf16 })
    }

    /// Reads a file that is about to be changed, and refuses one that is not plain text.
    pub(crate) async fn read(files: &Files, path: &str) -> Result<Self> {
        let file = files.read(path, None).await?;
        Self::decode(&file.bytes, etag_of(&file.stat)).ok_or_else(|| not_text(path))
    }

    /// Like [`read`](Self::read), but returns `None` if the file does not exist.
    pub(crate) async fn read_if_exists(files: &Files, path: &str) -> Result<Option<Self>> {
        none_if(Kind::NotFound, Self::read(files, path).await)
    }

    pub(crate) fn unchanged(&self) -> Precondition {
        let etag = self.etag.map(|etag| etag.to_string());
        etag.map_or(Precondition::Exists, Precondition::Etag)
    }

    pub(crate) fn encode(&self, text: String) -> Bytes {
        match self.utf16 {
            Some(unit) => text.encode_utf16().flat_map(unit).collect(),
            None => text.into(),
        }
    }

    /// Encodes `text` to replace this file. Returns the bytes, and notes about effects on the
    /// encoding and line endings, which the model cannot see. With `keeps_line_ends`, a `text`
    /// without CRLF gets the file's line endings.
    pub(crate) fn replacement(&self, text: &str, keeps_line_ends: bool) -> (Bytes, String) {
        let mut notes = String::new();
        let mut text = text.to_owned();
        if self.text.starts_with(BYTE_ORDER_MARK) && !text.starts_with(BYTE_ORDER_MARK) {
            text.insert(0, BYTE_ORDER_MARK);
            notes.push_str(" The file keeps its encoding and byte order mark.");
        }
        let given = line_endings::name(&text);
        if keeps_line_ends && !text.contains("\r\n") {
            text = line_endings::restore(&self.text, &text);
        }
        match (line_endings::name(&self.text), line_endings::name(&text)) {
            (Some(old), Some(new)) if Some(new) != given => {
                notes.push_str(&format!(" The file keeps its {old} line endings."));
            }
            (Some(old), Some(new)) if old != new => {
                notes.push_str(&format!(" The line endings changed from {old} to {new}."));
            }
            _ => {}
        }
        (self.encode(text), notes)
    }
}

pub(crate) fn not_text(path: &str) -> Error {
    Error::unsupported(
        "the file was not changed, because it is a document, another binary file, or text \
         in an encoding other than UTF-8 or UTF-16; reading it shows at most a \
         conversion, and storing that would destroy the original; write your text to a \
         new file, such as a .md file next to it",
    )
    .with("path", path)
}
