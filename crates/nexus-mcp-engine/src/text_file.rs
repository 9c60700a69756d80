//! Decides which files a model may overwrite with text, and preserves their encoding, byte order
//! mark and line endings.

use bytes::Bytes;
use nexus_api::Precondition;
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::helpers::none_if;
use nexus_text::{Decoded, Encoding};
use nexus_types::Etag;

use crate::files::{Files, etag_of};
use crate::line_endings;

pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

/// A plain text file, whose text can be written back without loss.
pub(crate) struct TextFile {
    /// The text, including its byte order mark if it has one.
    pub(crate) text: String,
    pub(crate) etag: Option<Etag>,
    pub(crate) encoding: Encoding,
}

impl TextFile {
    /// Decodes a file. Returns `None` for a document, any other binary file, or text that is damaged
    /// or mixes encodings.
    pub(crate) fn decode(bytes: &[u8], etag: Option<Etag>) -> Option<Self> {
        // A PDF or a ZIP archive can happen to be valid UTF-8.
        if bytes.starts_with(b"%PDF-") || bytes.starts_with(b"PK\x03\x04") {
            return None;
        }
        let Decoded { text, encoding } = Decoded::of(bytes)?;
        Some(Self {
            text,
            etag,
            encoding,
        })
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

    pub(crate) fn encode(&self, text: String) -> Result<Bytes> {
        nexus_fs::encode_text(self.encoding, text)
    }

    /// Encodes `text` to replace this file. Returns the bytes, and notes about effects on the
    /// encoding and line endings, which the model cannot see. With `keeps_line_ends`, a `text`
    /// without CRLF gets the file's line endings.
    pub(crate) fn replacement(&self, text: &str, keeps_line_ends: bool) -> Result<(Bytes, String)> {
        let mut notes = String::new();
        let mut text = text.to_owned();
        if self.text.starts_with(BYTE_ORDER_MARK) && !text.starts_with(BYTE_ORDER_MARK) {
            text.insert(0, BYTE_ORDER_MARK);
            notes.push_str(" The file keeps its encoding and byte order mark.");
        }
        if self.encoding.is_code_page() {
            let name = self.encoding.name();
            notes.push_str(&format!(
                " The file keeps its encoding, which seems to be {name}."
            ));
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
        Ok((self.encode(text)?, notes))
    }
}

pub(crate) fn not_text(path: &str) -> Error {
    Error::unsupported(
        "the file was not changed, because it is a document, another binary file, or text \
         that is damaged or mixes encodings; reading it shows at most a \
         conversion, and storing that would destroy the original; write your text to a \
         new file, such as a .md file next to it",
    )
    .with("path", path)
}
