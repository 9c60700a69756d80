//! Handles request bodies that one side abandons before their end.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::StreamExt;
use http::{Request, Version, header};
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::time::timeout;

/// How long the rest of a refused body is discarded before the connection is closed.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(30);
/// How long the client may be silent meanwhile.
const DISCARD_SILENCE_MAX: Duration = Duration::from_secs(5);

pub(crate) fn complete_or_failing(request: Request<Incoming>) -> Request<Body> {
    if request.version() == Version::HTTP_2 {
        return request.map(|body| Body::new(Http2Body(body)));
    }
    let is_arriving = !request.headers().contains_key(header::EXPECT);
    request.map(|body| {
        let body = Body::new(body);
        Body::new(Http1Body { body, is_arriving })
    })
}

/// A body whose unread rest is discarded.
///
/// hyper would close the connection. A client that is still sending then gets "broken pipe" instead
/// of the response that says why its request was refused (RFC 9112, section 9.6).
struct Http1Body {
    body: Body,
    /// False after the end, and while the client waits for `100 Continue`, which a read would send.
    is_arriving: bool,
}

impl HttpBody for Http1Body {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        self.is_arriving = matches!(frame, Poll::Pending | Poll::Ready(Some(Ok(_))));
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Http1Body {
    fn drop(&mut self) {
        if self.is_arriving
            && !self.body.is_end_stream()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let mut rest = std::mem::take(&mut self.body).into_data_stream();
            let discard = async move {
                while let Ok(Some(Ok(_))) = timeout(DISCARD_SILENCE_MAX, rest.next()).await {}
            };
            runtime.spawn(async { timeout(DISCARD_TIME_MAX, discard).await });
        }
    }
}

/// A body that fails if its sender gives up.
///
/// hyper ends an HTTP/2 body normally if the stream is reset with the code `NO_ERROR`. A handler
/// would then store the part that has arrived as the whole file.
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
