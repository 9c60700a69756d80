//! A handshake timeout, which limits how long a client may take to show whether it uses HTTP/1 or
//! HTTP/2.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// The connection preface that an HTTP/2 client sends first (RFC 9113, section 3.4).
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A stream that fails with `TimedOut` unless the client reveals its HTTP version in time, by
/// sending either the whole HTTP/2 preface or a byte that differs from it. The timeouts of HTTP
/// itself apply only after that.
pub struct HandshakeTimeout<S> {
    stream: S,
    opening: Option<PendingHandshake>,
}

struct PendingHandshake {
    until: Pin<Box<Sleep>>,
    /// The number of preface bytes received so far.
    matched: usize,
}

impl<S> HandshakeTimeout<S> {
    /// Wraps a stream. The timeout starts now.
    pub fn new(stream: S, within: Duration) -> Self {
        let opening = PendingHandshake {
            until: Box::pin(tokio::time::sleep(within)),
            matched: 0,
        };
        Self {
            stream,
            opening: Some(opening),
        }
    }
}

impl PendingHandshake {
    /// Returns whether the HTTP version is still undetermined after these bytes.
    fn is_open_after(&mut self, bytes: &[u8]) -> bool {
        let expected = &PREFACE[self.matched..];
        let compared = bytes.len().min(expected.len());
        self.matched += compared;
        bytes[..compared] == expected[..compared] && self.matched < PREFACE.len()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HandshakeTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buffer.filled().len();
        let polled = Pin::new(&mut this.stream).poll_read(context, buffer);
        let Some(opening) = &mut this.opening else {
            return polled;
        };
        match polled {
            Poll::Ready(Ok(())) => {
                if !opening.is_open_after(&buffer.filled()[before..]) {
                    this.opening = None;
                }
                Poll::Ready(Ok(()))
            }
            Poll::Pending if opening.until.as_mut().poll(context).is_ready() => {
                Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
            }
            polled => polled,
        }
    }
}

#[nexus_macros::forward(Pin::new(&mut self.stream))]
impl<S: AsyncWrite + Unpin> AsyncWrite for HandshakeTimeout<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>>;

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>>;

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>>;

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>>;

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
