//! Answers that go on for as long as somebody reads them.

use std::convert::Infallible;
use std::time::Duration;

use async_stream::stream;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::StreamExt;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use nexus_dispatch::requests::Feed;

use super::event;
use crate::rest::problem;
use crate::shared::Shared;

/// The longest silence: proxies cut what is silent for long, some after 15 seconds.
const PULSE: Duration = Duration::from_secs(10);
/// After how long a browser whose connection was lost comes back, in milliseconds.
const RETRY_MS: u32 = 1_000;

/// Server-sent events, as the HTML standard describes them.
pub(super) const EVENT_STREAM: &str = "text/event-stream";

/// Streams server-sent events, or else one JSON object a line.
///
/// Each piece is made when the one before it has been sent, so a slow reader holds one in memory.
pub(super) fn answer(
    mut feed: Box<dyn Feed>,
    shared: &Shared,
    content_type: &'static str,
) -> Response {
    let (zone, is_sse) = (shared.app.zone_id.clone(), content_type == EVENT_STREAM);
    let pieces = stream! {
        if is_sse {
            // An id without data makes no event, and yet says where to come back to.
            yield Bytes::from(format!("retry: {RETRY_MS}\nid: {}\n\n", feed.position()));
        }
        let error = loop {
            match feed.next_within(PULSE).await {
                Ok(Some(batch)) if is_sse => yield event::server_sent(&batch, &zone),
                Ok(Some(batch)) => yield event::lines(&batch, &zone),
                Ok(None) if is_sse => yield format!(":\nid: {}\n\n", feed.position()).into(),
                Ok(None) => yield Bytes::from_static(b"\n"),
                Err(error) => break error,
            }
        };
        let json = problem::ending_stream(&error);
        match is_sse {
            true => yield format!("event: error\ndata: {json}\n\n").into(),
            false => yield format!("{json}\n").into(),
        }
    };
    let pieces = pieces.take_until(shared.app.closing.clone().cancelled_owned());
    let body = Body::from_stream(pieces.map(Ok::<_, Infallible>));
    let headers = [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-cache")];
    (headers, body).into_response()
}
