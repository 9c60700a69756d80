//! Buffers the body of a small write so that the write can be retried.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, ready};

use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{ByteStream, Error};

/// The maximum number of bytes to buffer. A body that consists of one chunk is buffered whatever
/// its size.
const KEPT_BYTES_MAX: usize = 8 << 20;

pub(crate) struct Replay(Arc<Mutex<Body>>);

struct Body {
    /// The chunks read so far, or `None` once they exceed the limit or the body has failed.
    kept: Option<Vec<Bytes>>,
    bytes: usize,
    rest: stream::Fuse<ByteStream>,
    /// Counts the attempts, to invalidate the streams of earlier ones, which the transport may
    /// still hold.
    tries: usize,
}

fn lock(body: &Mutex<Body>) -> MutexGuard<'_, Body> {
    body.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Replay {
    pub(crate) fn of(body: ByteStream) -> Self {
        Self(Arc::new(Mutex::new(Body {
            kept: Some(Vec::new()),
            bytes: 0,
            rest: body.fuse(),
            tries: 0,
        })))
    }

    /// Stops the current attempt from reading the body, and returns whether the body can be sent
    /// again.
    pub(crate) fn pause(&self) -> bool {
        let mut body = lock(&self.0);
        body.tries += 1;
        body.kept.is_some()
    }

    /// Returns a stream of the body from its beginning.
    pub(crate) fn stream(&self) -> ByteStream {
        let (body, mut position) = (Arc::clone(&self.0), 0);
        let this_try = lock(&body).tries;
        Box::pin(stream::poll_fn(move |context| {
            let mut body = lock(&body);
            if body.tries != this_try {
                return Poll::Ready(Some(Err(Error::unavailable(
                    "this attempt to write was abandoned",
                ))));
            }
            let kept = body
                .kept
                .as_ref()
                .and_then(|kept| kept.get(position).cloned());
            let piece = match kept {
                Some(piece) => Some(Ok(piece)),
                None => ready!(body.rest.poll_next_unpin(context))
                    .inspect(|piece| body.keep(piece.as_ref().ok())),
            };
            position += 1;
            Poll::Ready(piece)
        }))
    }
}

impl Body {
    fn keep(&mut self, piece: Option<&Bytes>) {
        self.bytes += piece.map_or(0, Bytes::len);
        match (&mut self.kept, piece) {
            (Some(kept), Some(piece)) if kept.is_empty() || self.bytes <= KEPT_BYTES_MAX => {
                kept.push(piece.clone());
            }
            _ => self.kept = None,
        }
    }
}
