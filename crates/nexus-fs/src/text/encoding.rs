//! Decodes and encodes the text of files, with errors that say what to do.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_text::{Decoded, Detected, ENCODING_KEY};

use crate::forks::is_forked;
use crate::keys;
use crate::resources::compute_on_text;
use crate::session::Session;
use crate::types::{At, Ino};
use crate::view::View;

/// Works like [`Detected::is_plain_utf8`], but scans a large text as heavy work.
#[doc(hidden)]
pub async fn is_plain_utf8(text: &Bytes) -> Result<bool> {
    let text = text.clone();
    compute_on_text(text.len(), move || Detected::is_plain_utf8(&text)).await
}

/// Returns the encoding that a user set for a file, as the user wrote it. The caller must have
/// checked that the file may be read.
pub(crate) async fn setting_of(view: &View<'_>, ino: u64) -> Result<Option<String>> {
    let value = view.metadata_value(ino, ENCODING_KEY).await?;
    Ok(value.map(|it| String::from_utf8_lossy(&it).into_owned()))
}

#[compile_once]
impl Session {
    /// Returns the encoding that a user set for a file, as the user wrote it.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    #[doc(hidden)]
    pub async fn encoding_setting(&self, path: &str, at: At) -> Result<Option<String>> {
        let view = self.view(at).await?;
        let ino = self.find_file(&view, path).await?.ino;
        setting_of(&view, ino).await
    }

    /// Returns the encoding that is set for the file that is now at a path, if the caller may read
    /// that file.
    pub(crate) async fn current_encoding_setting(&self, path: &str) -> Result<Option<String>> {
        let no_file = [Kind::NotFound, Kind::WrongType, Kind::PermissionDenied];
        match self.encoding_setting(path, At::Latest).await {
            Err(error) if no_file.contains(&error.kind()) => Ok(None),
            setting => setting,
        }
    }

    /// Returns the encodings that were set for these files at a revision, by inode number.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights, and any error from the metastore.
    #[doc(hidden)]
    pub async fn encoding_settings(
        &self,
        files: Vec<Ino>,
        revision: Revision,
    ) -> Result<HashMap<u64, String>> {
        self.caller.administer().await?;
        let mut settings = HashMap::new();
        if files.is_empty() {
            return Ok(settings);
        }
        // Most zones have no such file. The index lacks only the metadata that a fork inherits.
        let latest = self.view(At::Latest).await?;
        let first = latest.scan(keys::metadata_index_after(ENCODING_KEY, 0), 1);
        let has_any = !first.await?.entries.is_empty();
        let view = self.view(At::Revision(revision)).await?;
        for Ino(ino) in files {
            if (has_any || is_forked(ino))
                && let Some(setting) = setting_of(&view, ino).await?
            {
                settings.insert(ino, setting);
            }
        }
        Ok(settings)
    }
}

/// Decodes a file that is about to be changed.
pub(crate) fn decode(bytes: &[u8], setting: Option<&str>) -> Result<Decoded> {
    Decoded::of(bytes, setting).ok_or_else(|| {
        let obstacle = Decoded::obstacle(bytes, setting);
        if let Some((encoding, line, Some(character))) = obstacle {
            return Error::invalid(
                "the file was not changed, because its encoding has two codes for a character, \
                 and an edit would replace the one that the file uses; convert the file to UTF-8, \
                 or write the whole file instead",
            )
            .with("encoding", encoding.name())
            .with("line", line)
            .with("character", character.escape_debug());
        }
        let error = Error::invalid(
            "the file is binary, or its text is damaged or mixes encodings; convert it to UTF-8, \
             or write the whole file instead",
        );
        if let Some((encoding, line, _)) = obstacle {
            return error.with("encoding", encoding.name()).with("line", line);
        }
        match str::from_utf8(bytes) {
            Err(invalid) if !matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) => {
                let at = invalid.valid_up_to();
                error
                    .with("line", memchr::memchr_iter(b'\n', &bytes[..at]).count() + 1)
                    .with("byte", format_args!("{:#04x}", bytes[at]))
            }
            _ => error,
        }
    })
}

/// Encodes the new text of a file, or refuses it if a character would be lost.
#[doc(hidden)]
pub fn encode_text(encoding: nexus_text::Encoding, text: String) -> Result<Bytes> {
    encoding.encode(text).map(Bytes::from).map_err(|character| {
        Error::invalid(
            "the file was not changed, because its encoding lacks a character of the new text; \
             use another character, or convert the file to UTF-8",
        )
        .with("encoding", encoding.name())
        .with("character", character.escape_debug())
    })
}

/// Encodes a text that resolves a conflict as `content` is encoded, or else as UTF-8. `other` is the
/// content on the other side, and `setting` the encoding that a user set for the file.
pub(crate) fn encode_like(
    content: &[u8],
    other: &[u8],
    setting: Option<&str>,
    mut text: String,
) -> Result<Bytes> {
    let old = Decoded::of(content, setting).filter(|old| !old.detected.encoding.is_utf8());
    let Some(old) = old else {
        return Ok(text.into());
    };
    let encoding = old.detected.encoding_for(&text);
    if old.detected.is_guessed_code_page() {
        // A character of either side gets its former bytes again, even if the guess is wrong.
        let is_legacy = str::from_utf8(other).is_err();
        let other = encoding.decode(other).filter(|_| is_legacy);
        let other = other.unwrap_or_default();
        let known: HashSet<char> = old.text.chars().chain(other.chars()).collect();
        if let Some(new) = text
            .chars()
            .find(|it| !it.is_ascii() && !known.contains(it))
        {
            return Err(Error::invalid(
                "nothing was merged, because the file's encoding is a guess, and the text has a \
                 character that neither side has; resolve the conflict without it, and then edit \
                 the file",
            )
            .with("encoding", encoding.name())
            .with("character", new.escape_debug()));
        }
    }
    if old.has_mark() && !text.starts_with('\u{feff}') {
        text.insert(0, '\u{feff}');
    }
    encode_text(encoding, text)
}
