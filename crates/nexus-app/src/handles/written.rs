//! Idempotent writes through a file handle: each piece of a write call is applied exactly once,
//! even if the client retries the call.

use nexus_fs::Handle;
use nexus_kernel::{Error, Result};
use nexus_proto::v1::write_piece::What;
use nexus_proto::v1::{WriteHandleResponse, WritePiece};
use tokio::sync::MutexGuard;

use super::Open;

/// The maximum number of pieces in one call. The transport limits their total size.
const PIECES_MAX: usize = 1_024;

/// The progress of the latest write call on a handle.
#[derive(Default)]
pub(crate) struct Progress {
    sequence: u64,
    /// The file's version before the first piece was applied.
    version: u64,
    /// The pieces of the call, used to recognise a retry.
    shapes: Vec<Shape>,
    ends: Vec<u64>,
}

/// A piece without its data, which is cheap to compare with another piece.
#[derive(PartialEq, Eq)]
enum Shape {
    Put(u64, usize),
    Append(usize),
    Truncate(u64),
    Zero(u64, u64),
}

/// Applies the pieces in order, skipping those that an earlier attempt of the same call applied.
pub(crate) async fn written(
    open: &Open,
    sequence: u64,
    pieces: Vec<WritePiece>,
) -> Result<WriteHandleResponse> {
    let mut progress = begin(open, sequence, shapes(&pieces)?).await?;
    let done = progress.ends.len();
    for piece in pieces.into_iter().skip(done) {
        let end = write(&open.handle, piece).await;
        // The client sends the other pieces to the new zone.
        let end = end.map_err(|error| match error.fact("split_off") {
            Some(_) => error.with("pieces_applied", progress.ends.len()),
            None => error,
        })?;
        progress.ends.push(end);
    }
    Ok(WriteHandleResponse {
        ends: progress.ends.clone(),
        version: progress.version,
        flushed: None,
    })
}

/// Replaces a range by zeros, in order with the writes through the handle.
pub(crate) async fn zeroed(open: &Open, sequence: u64, offset: u64, length: u64) -> Result<()> {
    let _in_order = begin(open, sequence, vec![Shape::Zero(offset, length)]).await?;
    open.handle.zero(offset, length).await
}

/// Starts or resumes the call with this sequence number, unless a later one has started.
async fn begin(open: &Open, sequence: u64, shapes: Vec<Shape>) -> Result<MutexGuard<'_, Progress>> {
    if sequence == 0 {
        return Err(Error::invalid("write sequence numbers start at 1"));
    }
    let mut progress = open.progress.lock().await;
    if sequence < progress.sequence {
        return Err(Error::conflict(
            "a write with a higher sequence number was already applied through this \
             handle; send writes in order",
        ));
    }
    if sequence > progress.sequence {
        let version = open.handle.stat().await?.version;
        *progress = Progress {
            sequence,
            version,
            ends: Vec::with_capacity(shapes.len()),
            shapes,
        };
    } else if shapes != progress.shapes {
        return Err(Error::invalid(
            "a different write through this handle used the same sequence number; give \
             each write its own",
        ));
    }
    Ok(progress)
}

fn shapes(pieces: &[WritePiece]) -> Result<Vec<Shape>> {
    if pieces.len() > PIECES_MAX {
        let error = Error::limit("write at most 1,024 pieces in one call");
        return Err(error.with("limit", PIECES_MAX));
    }
    pieces.iter().map(shape).collect()
}

fn shape(piece: &WritePiece) -> Result<Shape> {
    match &piece.what {
        Some(What::Put(put)) => Ok(Shape::Put(put.offset, put.data.len())),
        Some(What::Append(data)) => Ok(Shape::Append(data.len())),
        Some(What::Truncate(size)) => Ok(Shape::Truncate(*size)),
        None => Err(empty()),
    }
}

async fn write(handle: &Handle, piece: WritePiece) -> Result<u64> {
    match piece.what {
        Some(What::Put(put)) => handle.write(put.offset, put.data).await,
        Some(What::Append(data)) => handle.append(data).await,
        Some(What::Truncate(size)) => handle.truncate(size).await.map(|()| size),
        None => Err(empty()),
    }
}

fn empty() -> Error {
    Error::invalid("a piece of a write is empty; leave it out")
}
