//! Events over a WebSocket (RFC 6455).

use std::time::Duration;

use axum::extract::State;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code};
use axum::response::Response;
use http::HeaderMap;
use nexus_dispatch::requests::Feed;
use nexus_kernel::{Error, Kind, Result};
use tokio::time::{Instant, timeout};

use super::event::whole_page;
use super::{EventsParams, open};
use crate::door;
use crate::rest::extract::{Query, Zone};
use crate::rest::problem::{self, Answer};
use crate::shared::Shared;

/// How often the other side is asked whether it is there.
const PING_EVERY: Duration = Duration::from_secs(10);
/// A side that has not answered for so long is gone.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How long one message may take to be sent.
const SEND_MAX: Duration = Duration::from_secs(30);
/// How long a goodbye may take.
const CLOSE_MAX: Duration = Duration::from_secs(1);
/// What a client has to say is short.
const INCOMING_BYTES_MAX: usize = 4 << 10;
/// Most bytes that wait to be sent. One message is made when the one before it has been sent, so
/// more never gathers.
const OUTGOING_BYTES_MAX: usize = 64 << 20;
/// Most bytes in the reason of a close (RFC 6455, section 5.5).
const REASON_BYTES_MAX: usize = 123;

/// What happens in the zone, as messages over a WebSocket.
///
/// Takes the parameters of `/api/v2/events` but `wait` and `limit`. Each message is a page as that
/// answers it. The node asks every 10 seconds whether the client is there, and closes with the
/// reason when the key ends, when the node does, and when the client takes nothing for 30 seconds.
#[utoipa::path(
    get, path = "/api/v2/events/ws", tag = "feed", params(EventsParams),
    responses((status = 101), (status = "default", body = problem::Body)),
)]
pub(in crate::rest) async fn events_ws(
    Zone(zone): Zone,
    State(shared): State<Shared>,
    Query(params): Query<EventsParams>,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Answer<Response> {
    let upgrade = upgrade.map_err(|rejection| {
        Error::invalid("this address is a WebSocket; upgrade to it over HTTP/1.1")
            .with("problem", rejection.body_text())
    })?;
    if params.wait.is_some() || params.limit.is_some() {
        return Err(Error::invalid("wait and limit are for pages; leave them out").into());
    }
    let feed = open(&zone, params, &headers).await?;
    let upgrade = upgrade
        .max_message_size(INCOMING_BYTES_MAX)
        .max_write_buffer_size(OUTGOING_BYTES_MAX);
    Ok(upgrade.on_upgrade(move |socket| serve(socket, feed, shared)))
}

async fn serve(mut socket: WebSocket, feed: Box<dyn Feed>, shared: Shared) {
    if let Some((code, reason)) = converse(&mut socket, feed, &shared).await {
        let reason = reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].into();
        let frame = CloseFrame { code, reason };
        // Who does not take it is cut off.
        let _ = timeout(CLOSE_MAX, socket.send(Message::Close(Some(frame)))).await;
    }
}

/// Returns the code and the reason of the close frame, unless the other side is gone.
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
                return Some((close_code::AWAY, "the node ends; come back with `after`".into()));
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
            let reason = "events were not taken for 30 seconds; come back with `after`";
            return Some((close_code::POLICY, reason.into()));
        };
        sent.ok()?;
    }
}

fn failure(error: &Error) -> (u16, String) {
    door::log(error);
    let code = match error.kind() {
        Kind::Unavailable | Kind::Corrupt => close_code::ERROR,
        _ => close_code::POLICY,
    };
    (code, format!("{}: {error}", error.kind().as_str()))
}
