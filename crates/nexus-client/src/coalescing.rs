//! Sends a small call in one write.
//!
//! hyper and tonic would take up to three: one for the headers, because a stream gets its
//! flow-control window only when its headers are encoded, one for the message, and one for the end
//! of the stream. Each would be a packet, and would wake the node.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::Status;
use tonic::body::Body;

/// The size of the head of an HTTP/2 frame, the type of a frame with headers, and the flag of a
/// stream's last frame (RFC 9113, sections 4.1 and 6.2).
const FRAME_HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const END_STREAM: u8 = 1;
/// A longer write is worth a packet of its own, and is not examined.
const HELD_BYTES_MAX: usize = 4 << 10;

/// An HTTP/2 connection that gives the other tasks one turn before it writes a request's headers
/// without the body. It holds no data: to hyper, the socket seems full for that turn.
pub(crate) struct Coalescing<S> {
    stream: S,
    has_yielded: bool,
}

impl<S> Coalescing<S> {
    /// Prepares a stream for hyper.
    pub(crate) fn io(stream: S) -> TokioIo<Self> {
        TokioIo::new(Self {
            stream,
            has_yielded: false,
        })
    }

    /// Yields at most once for each write.
    fn poll_turn(&mut self, context: &Context<'_>, bytes: &[u8]) -> Poll<()> {
        if self.has_yielded || bytes.len() > HELD_BYTES_MAX || !ends_before_body(bytes) {
            return Poll::Ready(());
        }
        self.has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

/// Returns whether the last frame holds headers that a body will follow. After a partial write the
/// bytes may begin within a frame, and a wrong answer then costs only a turn or a packet.
fn ends_before_body(mut bytes: &[u8]) -> bool {
    while let [a, b, c, kind, flags, ..] = *bytes {
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        match bytes.get(FRAME_HEAD_BYTES + length..) {
            Some([]) => return kind == HEADERS && (flags & END_STREAM) == 0,
            Some(rest) => bytes = rest,
            None => break,
        }
    }
    false
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_turn(context, bytes));
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.has_yielded = false;
        Poll::Ready(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [only] = slices {
            ready!(self.poll_turn(context, only));
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices));
        self.has_yielded = false;
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

/// Makes a request that has exactly one message end its stream in the frame of that message.
pub(crate) fn ending_with_message(request: http::Request<Body>) -> http::Request<Body> {
    request.map(|body| Body::new(OneMessage(Some(body))))
}

/// A body that ends with its first piece. tonic never splits a message between pieces.
struct OneMessage(Option<Body>);

impl HttpBody for OneMessage {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(body) = &mut self.0 else {
            return Poll::Ready(None);
        };
        let frame = ready!(Pin::new(body).poll_frame(context));
        self.0 = None;
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_none()
    }
}

#[cfg(test)]
mod tests;
