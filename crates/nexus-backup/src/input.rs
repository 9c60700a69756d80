//! An archive that arrives as a stream.

use std::io;

use futures::TryStreamExt;
use nexus_kernel::{ByteStream, Error, Result};
use tokio::io::AsyncRead;
use tokio_util::io::StreamReader;

/// The stream as the input of a [`Reader`](nexus_archive::Reader). Pass its result through [`of_stream`].
#[must_use]
pub fn input(archive: ByteStream) -> impl AsyncRead + Send + Unpin {
    StreamReader::new(archive.map_err(io::Error::other))
}

/// A reader reports a failure of its input as an unreadable file. This restores the stream's own error.
///
/// # Errors
///
/// That of the stream if it failed, else that of the reader.
pub fn of_stream<T>(read: Result<T>) -> Result<T> {
    read.map_err(|error| {
        let cause = std::error::Error::source(&error)
            .and_then(|source| source.downcast_ref::<io::Error>()?.get_ref())
            .and_then(|cause| cause.downcast_ref::<Error>());
        let copy = cause.map(|cause| {
            let copy = Error::new(cause.kind(), cause.message().to_owned());
            let facts = cause.context().iter();
            facts.fold(copy, |copy, (name, value)| copy.with(name, value))
        });
        copy.unwrap_or(error)
    })
}
