//! Whole texts: read, and changed as what others do meanwhile allows.

use nexus_fs::{At, Etag, Precondition, WriteOptions};
use nexus_kernel::{Error, Kind, Result};

use crate::tools::Call;

/// Largest text or medium that is taken whole.
pub(crate) const WHOLE_BYTES_MAX: u64 = 16 << 20;
/// Tries of a change that keeps losing races.
const TRIES_MAX: usize = 32;

/// A file's bytes, unless there are too many.
pub(crate) async fn whole(call: &Call<'_>, path: &str) -> Result<(bytes::Bytes, Option<Etag>)> {
    let size = call.files.stat(path, At::Latest).await?.size;
    if size > WHOLE_BYTES_MAX {
        let error =
            Error::limit("the file is too large to be taken whole; search it, or read a part");
        return Err(error
            .with("path", path)
            .with("bytes", size)
            .with("bytes_max", WHOLE_BYTES_MAX));
    }
    let file = call.files.read(path, At::Latest).await?;
    call.seen.glimpsed(path, file.stat.etag);
    Ok((file.bytes, file.stat.etag))
}

/// Replaces a text by what `change` makes of it, from the start again where others were first. Answers what
/// else `change` says.
pub(crate) async fn rewrite<T>(
    call: &Call<'_>,
    path: &str,
    change: impl Fn(&str) -> Result<(String, T)>,
) -> Result<T> {
    for _ in 0..TRIES_MAX {
        let (bytes, etag) = whole(call, path).await?;
        let text = std::str::from_utf8(&bytes).map_err(|_| {
            Error::unsupported("the file is not UTF-8 text, and is left as it is")
                .with("path", path)
        })?;
        let (changed, said) = change(text)?;
        if changed == text {
            return Ok(said);
        }
        let options = WriteOptions {
            precondition: etag.map_or(Precondition::Exists, Precondition::Etag),
            ..WriteOptions::default()
        };
        match call.files.write(path, changed.into(), options).await {
            Ok(written) => {
                if call.seen.of(path) == etag {
                    call.seen.is(path, written.stat.and_then(|stat| stat.etag));
                }
                return Ok(said);
            }
            Err(error) if error.kind() == Kind::Conflict => {}
            Err(error) => return Err(error),
        }
    }
    Err(Error::conflict("others keep changing the file; try again in a moment").with("path", path))
}
