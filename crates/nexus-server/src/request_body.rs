//! Makes a request body fail if its sender gives up before the end.
//!
//! hyper ends an HTTP/2 body normally if the stream is reset with the code `NO_ERROR`. A handler
//! would then store the part that has arrived as the whole file.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::BoxError;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use http::{Request, Version};
use hyper::body::{Frame, Incoming, SizeHint};

pub(crate) fn complete_or_failing(request: Request<Incoming>) -> Request<Body> {
    match request.version() {
        Version::HTTP_2 => request.map(|body| Body::new(Http2Body(body))),
        _ => request.map(Body::new),
    }
}

struct Http2Body(Incoming);

impl HttpBody for Http2Body {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Poll::Ready(match ready!(Pin::new(&mut self.0).poll_frame(context)) {
            None if !self.0.is_end_stream() => Some(Err("the client reset the stream".into())),
            frame => frame.map(|frame| frame.map_err(Into::into)),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
