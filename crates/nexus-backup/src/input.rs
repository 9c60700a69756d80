//! Adapters for reading a zone archive from a byte stream without losing the stream's errors.

use std::io;

use futures::TryStreamExt;
use nexus_kernel::{ByteStream, Error, Result};
use tokio::io::AsyncRead;
use tokio_util::io::StreamReader;

/// Wraps a stream as the input of a [`Reader`](nexus_archive::Reader). Pass the reader's results
/// through [`of_stream`].
#[must_use]
pub fn input(archive: ByteStream) -> impl AsyncRead + Send + Unpin {
    StreamReader::new(archive.map_err(io::Error::other))
}

/// Restores the stream's original error in a reader's result. The reader itself reports every
/// failure of its input as an unreadable file.
///
/// # Errors
///
/// Returns the stream's error if the stream failed, and otherwise the reader's error.
pub fn of_stream<T>(read: Result<T>) -> Result<T> {
    read.map_err(|error| {
        let cause = std::error::Error::source(&error)
            .and_then(|source| source.downcast_ref::<io::Error>()?.get_ref())
            .and_then(|cause| cause.downcast_ref::<Error>());
        cause.map(Error::to_not_applied).unwrap_or(error)
    })
}
