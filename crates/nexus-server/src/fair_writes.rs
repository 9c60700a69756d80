//! Makes a connection that sends much data take turns with the runtime's other tasks.
//!
//! Tokio lets a task perform 128 operations before it must yield, whatever their size. One write to
//! a socket can copy megabytes, so a few dozen downloads would delay other requests and Raft's
//! heartbeats by hundreds of milliseconds.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop;

/// An HTTP/2 frame of 256 KiB fits with the headers before it, and so takes one system call.
const WRITE_BYTES_MAX: usize = 260 << 10;
/// Writing this many bytes counts as one operation, so the largest write ends the task's turn.
const BYTES_PER_OPERATION: usize = WRITE_BYTES_MAX / 128;

/// A stream that limits the size of each write, and charges it to the task's cooperative budget.
pub struct FairWrites<S>(pub S);

fn charge(context: &mut Context<'_>, bytes: usize) {
    for _ in 0..bytes / BYTES_PER_OPERATION {
        match coop::poll_proceed(context) {
            Poll::Ready(operation) => operation.made_progress(),
            Poll::Pending => return,
        }
    }
}

/// Returns the first [`WRITE_BYTES_MAX`] bytes of `slices`.
fn shortened<'a>(slices: &'a [IoSlice<'_>]) -> Vec<IoSlice<'a>> {
    let (mut kept, mut room) = (Vec::with_capacity(slices.len()), WRITE_BYTES_MAX);
    for slice in slices {
        let length = slice.len().min(room);
        kept.push(IoSlice::new(&slice[..length]));
        room -= length;
    }
    kept
}

#[nexus_macros::forward(Pin::new(&mut self.0))]
impl<S: AsyncWrite + Unpin> AsyncWrite for FairWrites<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let bytes = &bytes[..bytes.len().min(WRITE_BYTES_MAX)];
        let written = ready!(Pin::new(&mut self.0).poll_write(context, bytes))?;
        charge(context, written);
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        let shorter = (length > WRITE_BYTES_MAX).then(|| shortened(slices));
        let slices = shorter.as_deref().unwrap_or(slices);
        let written = ready!(Pin::new(&mut self.0).poll_write_vectored(context, slices))?;
        charge(context, written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>>;

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>>;
}

#[nexus_macros::forward(Pin::new(&mut self.0))]
impl<S: AsyncRead + Unpin> AsyncRead for FairWrites<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>>;
}
