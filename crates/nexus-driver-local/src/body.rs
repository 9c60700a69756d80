//! Reading of a blob's bytes, from the write-ahead log or from a file.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{Blob, ByteStream, Result};

use crate::disk::DiskFile;
use crate::error::Failure;
use crate::lookup::{Opened, Source};

/// The largest range that is read immediately instead of being streamed. A whole chunk of a file
/// fits, so its reader need not join pieces.
const AT_ONCE_BYTES_MAX: u64 = 4 << 20;
/// The size of the chunks in a streamed read.
const PIECE_BYTES: u64 = 1 << 20;

/// Opens a range of a blob. A small range is read immediately.
pub(crate) async fn read(opened: Opened, range: Option<Range<u64>>) -> Result<Blob> {
    let Opened { meta, source } = opened;
    let range = meta.select(range)?;
    let (reader, start) = match source {
        Source::File(file) => (
            Reader {
                file,
                at: range.start,
                end: range.end,
            },
            None,
        ),
        Source::Wal { segment, at } => {
            let file = Arc::clone(&segment.file);
            let (at, end) = (at + range.start, at + range.end);
            (Reader { file, at, end }, Some(segment))
        }
    };
    let body = match start {
        // A segment can be reused once it has no references, so hold it until the read ends.
        Some(segment) => {
            let bytes = reader.whole().await?;
            drop(segment);
            once(bytes)
        }
        None if range.end - range.start <= AT_ONCE_BYTES_MAX => once(reader.whole().await?),
        None => reader.stream(),
    };
    Ok(Blob { meta, range, body })
}

fn once(bytes: Bytes) -> ByteStream {
    stream::iter([Ok(bytes)]).boxed()
}

struct Reader {
    file: Arc<dyn DiskFile>,
    at: u64,
    end: u64,
}

impl Reader {
    async fn whole(mut self) -> Result<Bytes> {
        let length = self.end - self.at;
        Ok(self.next(length).await?)
    }

    fn stream(self) -> ByteStream {
        stream::try_unfold(self, |mut reader| async {
            if reader.at == reader.end {
                return Ok(None);
            }
            let piece = reader.next(PIECE_BYTES).await?;
            Ok(Some((piece, reader)))
        })
        .boxed()
    }

    /// Reads the next `length` bytes, or fewer at the end of the range. A small range in the page
    /// cache is read without using the blocking thread pool.
    async fn next(&mut self, length: u64) -> Result<Bytes, Failure> {
        let at = self.at;
        let length = usize::try_from(length.min(self.end - at)).expect("a piece fits in memory");
        if length == 0 {
            return Ok(Bytes::new());
        }
        let bytes = match self.file.read_at_once(at, length) {
            Some(bytes) => bytes,
            None => {
                let file = Arc::clone(&self.file);
                blocking(move || Ok(file.read_at(at, length)?)).await?
            }
        };
        if bytes.len() != length {
            return Err(Failure::corrupt(format!(
                "a blob is truncated at byte {at}"
            )));
        }
        self.at += length as u64;
        Ok(bytes)
    }
}

/// Runs a closure on the blocking thread pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|_ended| Err(Failure::stopped()))
}
