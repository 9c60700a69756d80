//! Decides which files a model may overwrite with text, and preserves their encoding, byte order
//! mark and line endings.

use std::sync::Arc;

use bytes::Bytes;
use nexus_api::{GetMetadata, Precondition, ask};
use nexus_fs::{compute_on_text, is_plain_utf8};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::helpers::none_if;
use nexus_text::{Decoded, Detected, ENCODING_KEY};
use nexus_types::Etag;

use crate::files::{Files, etag_of};
use crate::line_endings;

pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

/// A plain text file, whose text can be written back without loss.
#[derive(Clone)]
pub(crate) struct TextFile {
    /// The text, including its byte order mark if it has one.
    pub(crate) text: Arc<String>,
    pub(crate) etag: Option<Etag>,
    pub(crate) detected: Detected,
    /// Keeps the content's share of the memory budget reserved while the text waits for its turn.
    _stored: Bytes,
}

impl TextFile {
    /// Decodes a file. Returns `None` for a document, any other binary file, or text that is damaged
    /// or mixes encodings.
    pub(crate) async fn decode(
        files: &Files,
        path: &str,
        bytes: &Bytes,
        etag: Option<Etag>,
    ) -> Result<Option<Self>> {
        // A PDF or a ZIP archive can happen to be valid UTF-8.
        if bytes.starts_with(b"%PDF-") || bytes.starts_with(b"PK\x03\x04") {
            return Ok(None);
        }
        let setting = match is_plain_utf8(bytes).await? {
            true => None,
            false => encoding_setting(files, path).await?,
        };
        let (stored, bytes) = (bytes.clone(), bytes.clone());
        let decoded =
            compute_on_text(bytes.len(), move || Decoded::of(&bytes, setting.as_deref())).await?;
        Ok(decoded.map(|Decoded { text, detected }| Self {
            text: Arc::new(text),
            etag,
            detected,
            _stored: stored,
        }))
    }

    /// Runs `work` on this file, as heavy work if the file and `extra_bytes` together are large.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        extra_bytes: usize,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T> {
        let file = self.clone();
        compute_on_text(file.text.len() + extra_bytes, move || work(&file)).await
    }

    /// Returns what the model must know if some letters may be wrong.
    pub(crate) fn note(&self) -> Option<String> {
        self.detected.note().as_deref().map(with_remedy)
    }

    /// Reads a file that is about to be changed, and refuses one that is not plain text.
    pub(crate) async fn read(files: &Files, path: &str) -> Result<Self> {
        let file = files.read(path, None).await?;
        let text = Self::decode(files, path, &file.bytes, etag_of(&file.stat)).await?;
        text.ok_or_else(|| not_text(path))
    }

    /// Like [`read`](Self::read), but returns `None` if the file does not exist.
    pub(crate) async fn read_if_exists(files: &Files, path: &str) -> Result<Option<Self>> {
        none_if(Kind::NotFound, Self::read(files, path).await)
    }

    pub(crate) fn unchanged(&self) -> Precondition {
        let etag = self.etag.map(|etag| etag.to_string());
        etag.map_or(Precondition::Exists, Precondition::Etag)
    }

    /// Takes the file, so that its memory is free before the write reserves more.
    pub(crate) async fn encode(self, files: &Files, path: &str, text: String) -> Result<Bytes> {
        let mut encoding = self.detected.encoding_for(&text);
        // The setting of a file that is all ASCII has not mattered until now.
        if !text.is_ascii() && self.text.is_ascii() && !encoding.is_utf16() {
            let setting = encoding_setting(files, path).await?;
            let detect = move |file: &Self| Detected::of(file.text.as_bytes(), setting.as_deref());
            encoding = self.compute(0, detect).await?.encoding_for(&text);
        }
        compute_on_text(text.len(), move || nexus_fs::encode_text(encoding, text)).await?
    }

    /// Encodes `text` to replace this file. Returns the bytes, and notes about effects on the
    /// encoding and line endings, which the model cannot see. With `keeps_line_ends`, a `text`
    /// without CRLF gets the file's line endings.
    pub(crate) async fn replacement(
        self,
        files: &Files,
        path: &str,
        text: &str,
        keeps_line_ends: bool,
    ) -> Result<(Bytes, String)> {
        let text = text.to_owned();
        let adapted = self.compute(text.len(), move |file| file.adapt(text, keeps_line_ends));
        let (text, notes) = adapted.await?;
        Ok((self.encode(files, path, text).await?, notes))
    }

    fn adapt(&self, mut text: String, keeps_line_ends: bool) -> (String, String) {
        let mut notes = String::new();
        if self.text.starts_with(BYTE_ORDER_MARK) && !text.starts_with(BYTE_ORDER_MARK) {
            text.insert(0, BYTE_ORDER_MARK);
            notes.push_str(" The file keeps its encoding and byte order mark.");
        }
        if self.detected.is_guessed_code_page() {
            let name = self.detected.encoding.name();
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
        (text, notes)
    }
}

async fn encoding_setting(files: &Files, path: &str) -> Result<Option<String>> {
    let all = files.call(ask!(GetMetadata { path: path.into() })).await;
    let value = none_if(Kind::NotFound, all)?.and_then(|mut all| all.metadata.remove(ENCODING_KEY));
    Ok(value.map(|it| String::from_utf8_lossy(&it).into_owned()))
}

/// Completes a note about an encoding.
pub(crate) fn with_remedy(note: &str) -> String {
    format!(
        "{note} If letters are wrong, set the file's metadata key `{ENCODING_KEY}` to its encoding"
    )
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
