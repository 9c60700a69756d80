//! Reads whole files, and performs read-modify-write edits that retry when another writer comes
//! first.

use nexus_api::{WriteOptions, ask};
use nexus_kernel::{Error, Kind, Result};
use nexus_types::Etag;

use crate::files::{etag_after, etag_of};
use crate::text_file::{TextFile, not_text};
use crate::tools::Call;

/// The maximum size of a text or media file that is read whole.
pub(crate) const WHOLE_BYTES_MAX: u64 = 16 << 20;
/// The maximum number of attempts at a change that keeps conflicting with other writers.
pub(crate) const TRIES_MAX: usize = 32;

/// Returns a file's content and etag. Fails if the file is too large.
pub(crate) async fn whole(call: &Call<'_>, path: &str) -> Result<(bytes::Bytes, Option<Etag>)> {
    let size = call.files.stat(path).await?.size;
    if size > WHOLE_BYTES_MAX {
        let error =
            Error::limit("the file is too large to load whole; search it, or read part of it");
        return Err(error
            .with("path", path)
            .with("bytes", size)
            .with("bytes_max", WHOLE_BYTES_MAX));
    }
    let file = call.files.read(path, None).await?;
    let etag = etag_of(&file.stat);
    call.seen.glimpsed(path, etag);
    Ok((file.bytes, etag))
}

/// Like [`whole`], but fails unless the file is editable text.
async fn whole_text(call: &Call<'_>, path: &str) -> Result<TextFile> {
    let (bytes, etag) = whole(call, path).await?;
    let text = TextFile::decode(&call.files, path, &bytes, etag).await?;
    text.ok_or_else(|| not_text(path))
}

/// Replaces a file's text with the result of `change`, and starts again if another writer came
/// first. Returns the second value from `change`, followed by any warning about the encoding.
pub(crate) async fn rewrite(
    call: &Call<'_>,
    path: &str,
    change: impl Fn(&str) -> Result<(String, String)> + Clone + Send + 'static,
) -> Result<String> {
    for _ in 0..TRIES_MAX {
        let file = whole_text(call, path).await?;
        let change = change.clone();
        let apply = move |file: &TextFile| -> Result<_> {
            let (changed, mut said) = change(&file.text)?;
            if let Some(warning) = file.detected.warning(&file.text, &changed) {
                said.extend(["\nWarning: ", &warning]);
            }
            Ok(((changed != *file.text).then_some(changed), said))
        };
        let (changed, said) = file.compute(0, apply).await??;
        let Some(changed) = changed else {
            return Ok(said);
        };
        let (precondition, etag) = (file.unchanged(), file.etag);
        let options = ask!(WriteOptions { precondition });
        let bytes = file.encode(&call.files, path, changed).await?;
        match call.files.write(path, bytes, options).await {
            Ok(written) => {
                if call.seen.of(path) == etag {
                    call.seen.rebase(path, etag_after(&written));
                }
                return Ok(said);
            }
            Err(error) if error.kind() == Kind::Conflict => {}
            Err(error) => return Err(error),
        }
    }
    Err(busy(path))
}

/// Works like [`rewrite`], but writes nothing.
pub(crate) async fn dry_run(
    call: &Call<'_>,
    path: &str,
    change: impl FnOnce(&str) -> Result<(String, String)> + Send + 'static,
) -> Result<String> {
    let file = whole_text(call, path).await?;
    file.compute(0, move |file| Ok(change(&file.text)?.1))
        .await?
}

pub(crate) fn busy(path: &str) -> Error {
    Error::conflict("other writers keep changing the file; try again in a moment")
        .with("path", path)
}
