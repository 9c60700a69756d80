//! Streamed responses in NDJSON, which has one JSON value per line.

use std::convert::Infallible;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use nexus_kernel::Result;

use super::problem;
use nexus_app::encoded::EncodedItems;

/// The media type that a client accepts to get a streamed response.
pub(super) const NDJSON: &str = "application/x-ndjson";

/// Streams items after waiting for the first one. A failure before the first item is an ordinary
/// error response. A later failure is sent as the last line, in the usual error format.
pub(super) async fn ndjson(mut items: EncodedItems) -> Result<Response> {
    let first = items.next().await.transpose()?;
    let lines = stream::iter(first.map(Ok)).chain(items).map(line);
    let body = Body::from_stream(lines);
    Ok(([(CONTENT_TYPE, NDJSON)], body).into_response())
}

fn line(item: Result<Bytes>) -> Result<Vec<u8>, Infallible> {
    let mut line = item.map_or_else(|error| problem::ending_stream(&error).into(), Vec::from);
    line.push(b'\n');
    Ok(line)
}
