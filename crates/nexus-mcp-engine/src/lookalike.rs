//! Detects file names that look identical but differ in their bytes, such as `é` as one code point
//! or two, or the narrow space in the names of macOS screenshots. A model cannot see the
//! difference, so errors give it the name that exists.

use std::fmt::Write as _;

use futures::{StreamExt, TryStreamExt};
use nexus_api::{ListDirectory, ask};
use nexus_kernel::{Error, Kind, Result};
use unicode_normalization::UnicodeNormalization;

use crate::files::Files;

/// The maximum number of entries that are searched in one directory.
const ENTRIES_MAX: usize = 100_000;

/// Adds a hint to a `NotFound` error if one of the call's `paths` has a lookalike.
pub(crate) async fn with_hint(files: &Files, paths: &[String], error: Error) -> Error {
    for path in paths.iter().filter(|_| error.kind() == Kind::NotFound) {
        if let Some(hint) = hint(files, path).await {
            return error.with("hint", hint);
        }
    }
    error
}

/// Refuses to create a file or directory next to an entry whose name looks the same.
pub(crate) async fn check_new(files: &Files, path: &str) -> Result<()> {
    // Most new names are plain ASCII, and are not worth a directory listing.
    if path.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    hint(files, path).await.map_or(Ok(()), |hint| {
        let error = Error::conflict(
            "nothing was created, because an existing name looks the same; use the \
             existing name, or a visibly different name",
        );
        Err(error.with("path", path).with("hint", hint))
    })
}

/// Returns a hint with the path that was probably meant, both as text and with escapes that a model
/// can copy.
pub(crate) async fn hint(files: &Files, path: &str) -> Option<String> {
    let meant = meant(files, path).await;
    (meant != path.trim_end_matches('/')).then(|| {
        let mut escaped = String::new();
        for unit in meant.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte @ b' '..=b'~') if !b"\"\\".contains(&byte) => escaped.push(byte.into()),
                _ => _ = write!(escaped, "\\u{unit:04x}"),
            }
        }
        format!(
            "an existing name differs only by Unicode form or a special space; did you mean {meant}, in JSON \"{escaped}\"?"
        )
    })
}

/// Returns the path with each missing name replaced by an existing name that looks the same.
async fn meant(files: &Files, path: &str) -> String {
    let (mut meant, mut exists) = (String::new(), true);
    for name in path.split('/').filter(|name| !name.is_empty()) {
        let mut next = format!("{meant}/{name}");
        if exists
            && let Err(error) = files.lstat(&next).await
            && error.kind() == Kind::NotFound
        {
            let directory = if meant.is_empty() { "/" } else { &meant };
            match entry_like(files, directory, name).await {
                Some(found) => next = found,
                None => exists = false,
            }
        }
        meant = next;
    }
    meant
}

/// Finds an entry whose name looks like `name`. A listing contains only entries that are visible to
/// the caller, so a hint reveals nothing hidden.
async fn entry_like(files: &Files, directory: &str, name: &str) -> Option<String> {
    let (wanted, path) = (folded(name), directory.into());
    let listing = ask!(ListDirectory { path });
    let mut entries = files.entries(listing).take(ENTRIES_MAX);
    loop {
        let entry = entries.try_next().await.ok()??;
        if folded(entry.name()) == wanted {
            return Some(entry.path);
        }
    }
}

fn folded(name: &str) -> String {
    let has_width = |c: &char| !matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}');
    let plain = |c: char| if c.is_whitespace() { ' ' } else { c };
    name.chars().filter(has_width).nfkc().map(plain).collect()
}
