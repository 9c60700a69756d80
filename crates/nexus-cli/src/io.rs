//! What the local disk, a pipe or a terminal said.

use std::io::ErrorKind;
use std::path::Path;

use futures::StreamExt;
use nexus_client::{ByteStream, Error, Kind, Result};
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::io::ReaderStream;

/// What means standard input or output in place of a file; `./-` is the file of that name.
pub(crate) const STANDARD: &str = "-";

/// Bytes of standard input taken at once.
const PIECE: usize = 256 * 1024;

pub(crate) fn is_standard(file: &Path) -> bool {
    file.as_os_str() == STANDARD
}

pub(crate) fn standard_input() -> ByteStream {
    let pieces = ReaderStream::with_capacity(tokio::io::stdin(), PIECE);
    pieces
        .map(|piece| piece.map_err(|e| io_error("could not read standard input", &e)))
        .boxed()
}

/// Reads to the end of the input, or until it has so many bytes.
pub(crate) async fn read_at_most(
    input: impl AsyncRead + Unpin,
    bytes_max: u64,
) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(bytes_max).read_to_end(&mut bytes).await?;
    Ok(bytes)
}

/// A short text from a file or standard input: in UTF-8, or in UTF-16 as Windows saves it.
pub(crate) async fn read_text(file: &Path) -> Result<String> {
    const BYTES_MAX: u64 = 1 << 20;
    let failed = |why| io_error("could not read the text", &why).with("file", file.display());
    let read = match is_standard(file) {
        true => read_at_most(tokio::io::stdin(), BYTES_MAX).await,
        false => read_at_most(File::open(file).await.map_err(failed)?, BYTES_MAX).await,
    };
    let bytes = read.map_err(failed)?;
    if bytes.len() as u64 == BYTES_MAX {
        return Err(
            Error::limit("the text has a megabyte or more; is it the right file?")
                .with("file", file.display()),
        );
    }
    nexus_text::decode(&bytes).ok_or_else(|| {
        Error::invalid("the text is in a code page, or no text; save it as UTF-8")
            .with("file", file.display())
    })
}

/// The error for a failed read or write outside of the node. A closed pipe keeps its cause,
/// so that [`is_broken_pipe`] finds it.
pub(crate) fn io_error(what: &'static str, error: &std::io::Error) -> Error {
    let kind = match error.kind() {
        ErrorKind::NotFound => Kind::NotFound,
        ErrorKind::PermissionDenied => Kind::PermissionDenied,
        ErrorKind::AlreadyExists => Kind::AlreadyExists,
        ErrorKind::NotADirectory | ErrorKind::IsADirectory => Kind::WrongType,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => {
            Kind::LimitExceeded
        }
        ErrorKind::InvalidInput => Kind::InvalidArgument,
        _ => Kind::Unavailable,
    };
    Error::new(kind, what)
        .with("reason", error)
        .because(std::io::Error::from(error.kind()))
}

/// Whether the error means that whoever read our output has had enough.
pub(crate) fn is_broken_pipe(error: &Error) -> bool {
    let source = std::error::Error::source(error);
    let io = source.and_then(|source| source.downcast_ref::<std::io::Error>());
    io.is_some_and(|io| io.kind() == ErrorKind::BrokenPipe)
}
