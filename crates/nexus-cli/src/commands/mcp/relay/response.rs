//! Reads the MCP messages in a node's HTTP response.

use bytes::{Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::response::Parts;
use http::{HeaderMap, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use nexus_client::{Error, Result};
use serde_json::Value;

/// An HTTP response that holds one JSON message or a stream of server-sent events. Each message can
/// be read as soon as it arrives.
pub(super) struct NodeResponse {
    parts: Parts,
    body: Incoming,
    /// For an event stream, the bytes that have been received but not yet parsed.
    events: BytesMut,
    /// For a single message, whether it has been returned.
    is_taken: bool,
}

impl NodeResponse {
    pub(super) fn new(answer: Response<Incoming>) -> Self {
        let (parts, body) = answer.into_parts();
        Self {
            parts,
            body,
            events: BytesMut::new(),
            is_taken: false,
        }
    }

    pub(super) fn status(&self) -> StatusCode {
        self.parts.status
    }

    pub(super) fn headers(&self) -> &HeaderMap {
        &self.parts.headers
    }

    /// Returns the next message, or `None` at the end of the response.
    pub(super) async fn next(&mut self) -> Result<Option<Value>> {
        let kind = self.parts.headers.get(CONTENT_TYPE);
        let kind = kind.and_then(|kind| kind.to_str().ok());
        if kind.is_some_and(|kind| kind.starts_with("text/event-stream")) {
            return self.next_event().await;
        }
        if std::mem::replace(&mut self.is_taken, true) {
            return Ok(None);
        }
        let body = (&mut self.body)
            .collect()
            .await
            .map_err(|error| broken(&error))?;
        one_message(self.parts.status, &body.to_bytes())
    }

    async fn next_event(&mut self) -> Result<Option<Value>> {
        loop {
            while let Some(end) = self.events.iter().position(|byte| *byte == b'\n') {
                let line = self.events.split_to(end + 1);
                let data = line.strip_prefix(b"data:");
                let message = data.and_then(|data| serde_json::from_slice(data).ok());
                if message.is_some() {
                    return Ok(message);
                }
            }
            match self.body.frame().await {
                Some(frame) => {
                    let frame = frame.map_err(|error| broken(&error))?;
                    self.events.extend(frame.into_data().ok());
                }
                None => return Ok(None),
            }
        }
    }
}

fn broken(error: &hyper::Error) -> Error {
    Error::unavailable("the node's response was interrupted; check that the node is running")
        .with("problem", error)
}

fn one_message(status: StatusCode, body: &Bytes) -> Result<Option<Value>> {
    if body.is_empty() && status.is_success() {
        return Ok(None);
    }
    match serde_json::from_slice::<Value>(body) {
        Ok(message) if message.get("jsonrpc").is_some() => Ok(Some(message)),
        // The request was rejected before it reached the MCP handler, for example by
        // authentication.
        Ok(Value::Object(mut problem)) if problem.contains_key("error") => {
            let message = problem["error"]["message"].take();
            Err(Error::unavailable(
                message.as_str().unwrap_or_default().to_owned(),
            ))
        }
        _ => Err(
            Error::unavailable("the node's response is not an MCP message").with("status", status),
        ),
    }
}
