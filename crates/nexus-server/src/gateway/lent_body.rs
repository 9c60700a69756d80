//! Lends a request's body to a follower, and takes it back whole if the follower declines the request.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use nexus_app::Itinerary;
use parking_lot::Mutex;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// A body that keeps what is read from it, until a change has crossed a mount.
#[derive(Clone)]
pub(super) struct LentBody {
    itinerary: Itinerary,
    /// `None` once the body has failed or was taken back.
    whole: Arc<Mutex<Option<Whole>>>,
}

/// The pieces of a body that have been read, followed by its rest.
struct Whole {
    read: VecDeque<Bytes>,
    has_gap: bool,
    rest: Body,
}

impl LentBody {
    pub(super) fn new(rest: Body, itinerary: Itinerary) -> Self {
        let read = VecDeque::new();
        Self {
            itinerary,
            whole: Arc::new(Mutex::new(Some(Whole {
                read,
                has_gap: false,
                rest,
            }))),
        }
    }

    /// Returns the body from its start, unless it has failed or a piece was not kept.
    pub(super) fn take_back(&self) -> Option<Body> {
        let whole = self.whole.lock().take_if(|it| !it.has_gap);
        whole.map(Body::new)
    }
}

impl HttpBody for LentBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let mut lent = self.whole.lock();
        let Some(whole) = lent.as_mut() else {
            return Poll::Ready(Some(Err(axum::Error::new("the request body is gone"))));
        };
        let frame = ready!(Pin::new(&mut whole.rest).poll_frame(context));
        match &frame {
            Some(Ok(_)) if self.itinerary.may_have_changed() => {
                (whole.read, whole.has_gap) = (VecDeque::new(), true);
            }
            Some(Ok(frame)) => whole.read.extend(frame.data_ref().cloned()),
            Some(Err(_)) => *lent = None,
            None => whole.rest = Body::empty(),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.whole
            .lock()
            .as_ref()
            .is_some_and(|it| it.rest.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.whole
            .lock()
            .as_ref()
            .map(|it| it.rest.size_hint())
            .unwrap_or_default()
    }
}

impl HttpBody for Whole {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        match self.read.pop_front() {
            Some(piece) => Poll::Ready(Some(Ok(Frame::data(piece)))),
            None => Pin::new(&mut self.rest).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.read.is_empty() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let read: u64 = self.read.iter().map(|piece| piece.len() as u64).sum();
        let whole = self.rest.size_hint().exact().map(|rest| read + rest);
        whole.map(SizeHint::with_exact).unwrap_or_default()
    }
}
