//! Reports how many documents a grep has skipped. The count is sent outside the response's body,
//! because clients take every entry of the body for a match.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::TRAILER;
use http::{HeaderMap, HeaderValue};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use nexus_dispatch::SkippedDocuments;
use tokio::time::timeout;

const NAME: &str = "x-nexus-skipped-documents";
/// Most HTTP/1 clients get no trailers. A REST response therefore waits within these limits for the
/// search to end, so that a header can have the whole count.
const HELD_FOR: Duration = Duration::from_secs(1);
const HELD_BYTES_MAX: usize = 1 << 20;

/// Adds the count to the trailers of a response.
pub(crate) fn in_trailer(response: Response, skipped: SkippedDocuments) -> Response {
    response.map(|body| {
        Body::new(body.map_frame(move |mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                trailers.insert(NAME, HeaderValue::from(skipped.count()));
            }
            frame
        }))
    })
}

/// Adds the count to the headers of a response. If the search is still running, the count ends with
/// `+`, and the final count follows in a trailer.
pub(crate) async fn in_header(response: Response, skipped: SkippedDocuments) -> Response {
    let (mut head, body) = response.into_parts();
    let (mut rest, mut held) = (StreamExt::fuse(body.into_data_stream()), Vec::new());
    let hold = async {
        let mut bytes = 0;
        while bytes < HELD_BYTES_MAX {
            let Some(piece) = rest.next().await else {
                return true;
            };
            bytes += piece.as_ref().map_or(0, Bytes::len);
            held.push(piece);
        }
        false
    };
    let has_ended = timeout(HELD_FOR, hold).await.unwrap_or(false);
    let pieces = stream::iter(held).chain(rest);
    if has_ended {
        head.headers
            .insert(NAME, HeaderValue::from(skipped.count()));
        return Response::from_parts(head, Body::from_stream(pieces));
    }
    let so_far = HeaderValue::try_from(format!("{}+", skipped.count()));
    head.headers.insert(
        NAME,
        so_far.expect("digits and a plus sign are a valid header value"),
    );
    head.headers.insert(TRAILER, HeaderValue::from_static(NAME));
    let trailers = stream::iter([Ok(Frame::trailers(HeaderMap::new()))]);
    let body = StreamBody::new(pieces.map_ok(Frame::data).chain(trailers));
    in_trailer(Response::from_parts(head, Body::new(body)), skipped)
}
