//! Streams the change feed over a WebSocket (RFC 6455).

use std::time::Duration;

use axum::extract::Extension;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code};
use axum::response::{IntoResponse, Response};
use http::HeaderMap;
use nexus_dispatch::requests::Feed;
use nexus_kernel::{Error, Kind, Result};
use tokio::time::{Instant, timeout};

use super::event::whole_page;
use super::{EventsParams, open};
use crate::protocol;
use crate::rest::extract::{Query, Zone};
use crate::rest::problem::{self, Answer};
use crate::shared::Shared;

/// The interval between pings.
const PING_EVERY: Duration = Duration::from_secs(10);
/// A client that has sent nothing for this long is considered disconnected.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The timeout for sending one message.
const SEND_MAX: Duration = Duration::from_secs(30);
/// The timeout for sending the close frame.
const CLOSE_MAX: Duration = Duration::from_secs(1);
/// The size limit for messages from the client, which has only short messages to send.
const INCOMING_BYTES_MAX: usize = 4 << 10;
/// The size limit of the write buffer. A message is encoded only after the previous one has been
/// sent, so messages do not accumulate.
const OUTGOING_BYTES_MAX: usize = 64 << 20;
/// The maximum length of the reason in a close frame (RFC 6455, section 5.5).
const REASON_BYTES_MAX: usize = 123;

/// Follow the changes in the zone over a WebSocket.
///
/// Accepts the parameters of `/api/v2/events`, except `wait` and `limit`. Each message is a page of
/// events in the same format. The node pings the client every 10 seconds. It closes the connection,
/// with a reason, when the key becomes invalid, when the node stops, or when the client reads
/// nothing for 30 seconds.
#[utoipa::path(
    get, path = "/api/v2/events/ws", tag = "feed", params(EventsParams),
    responses((status = 101), (status = "default", body = problem::Body)),
)]
pub(in crate::rest) async fn events_ws(
    Zone(zone): Zone,
    Extension(shared): Extension<Shared>,
    Query(params): Query<EventsParams>,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Answer<Response> {
    let upgrade = upgrade.map_err(|rejection| {
        Error::invalid("this route requires a WebSocket upgrade over HTTP/1.1")
            .with("problem", rejection.body_text())
    })?;
    if params.wait.is_some() || params.limit.is_some() {
        return Err(Error::invalid("wait and limit apply only to long polling; omit them").into());
    }
    let (left_out, feed) = open(zone, params, &headers).await?;
    let upgrade = upgrade
        .max_message_size(INCOMING_BYTES_MAX)
        .max_write_buffer_size(OUTGOING_BYTES_MAX);
    let answer = upgrade.on_upgrade(move |socket| serve(socket, feed, shared));
    Ok((left_out, answer).into_response())
}

async fn serve(mut socket: WebSocket, feed: Box<dyn Feed>, shared: Shared) {
    if let Some((code, reason)) = converse(&mut socket, feed, &shared).await {
        let reason = reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].into();
        let frame = CloseFrame { code, reason };
        // If the client does not accept the close frame in time, the connection is dropped.
        let _ = timeout(CLOSE_MAX, socket.send(Message::Close(Some(frame)))).await;
    }
}

/// Sends events until the connection ends. Returns the code and reason for the close frame, or
/// `None` if the client has disconnected.
async fn converse(
    socket: &mut WebSocket,
    mut feed: Box<dyn Feed>,
    shared: &Shared,
) -> Option<(u16, String)> {
    let mut heard = Instant::now();
    let mut ping = tokio::time::interval(PING_EVERY);
    loop {
        let message = tokio::select! {
            biased;
            () = shared.app.closing.cancelled() => {
                return Some((close_code::AWAY, "the node is stopping; reconnect with `after`".into()));
            }
            said = socket.recv() => match said {
                Some(Ok(Message::Close(_)) | Err(_)) | None => return None,
                Some(Ok(_)) => {
                    heard = Instant::now();
                    continue;
                }
            },
            _ = ping.tick() => match heard.elapsed() > SILENCE_MAX {
                true => return None,
                false => Message::Ping(bytes::Bytes::new()),
            },
            batch = feed.next() => match batch {
                Ok(batch) => {
                    let page = whole_page(&batch, &shared.app.zone_id);
                    Message::Text(Utf8Bytes::try_from(page).expect("JSON is UTF-8"))
                }
                Err(error) => return Some(failure(&error)),
            },
        };
        let Ok(sent) = timeout(SEND_MAX, socket.send(message)).await else {
            let reason = "the client read no events for 30 seconds; reconnect with `after`";
            return Some((close_code::POLICY, reason.into()));
        };
        sent.ok()?;
    }
}

fn failure(error: &Error) -> (u16, String) {
    protocol::log(error);
    let code = match error.kind() {
        Kind::Unavailable | Kind::Corrupt => close_code::ERROR,
        _ => close_code::POLICY,
    };
    (code, format!("{}: {error}", error.kind().as_str()))
}
