//! Where a browser gets its ticket for the feed.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header::CACHE_CONTROL;
use http::{HeaderMap, Uri};
use nexus_api::ROOT_ZONE;
use serde::Serialize;
use utoipa::ToSchema;

use crate::credential::{bearer, session};
use crate::rest::{Answer, Json, problem, refuse_query};
use crate::shared::Shared;
use crate::tickets::{self, LIFE_SECONDS};

#[derive(Serialize, ToSchema)]
struct Ticket {
    /// The address of the feed on this node, with the ticket; further parameters follow after `&`.
    events: String,
    /// The same for the WebSocket.
    web_socket: String,
    /// For so many seconds a connection can be made with it. One that was made stays.
    expires_in: u32,
}

/// Addresses of the feed that need no header, for a browser's `EventSource` and `WebSocket`.
#[utoipa::path(
    post, path = "/api/v2/events/ticket", tag = "feed",
    responses((status = 200, body = Ticket), (status = "default", body = problem::Body)),
)]
pub(in crate::rest) async fn events_ticket(
    State(shared): State<Shared>,
    headers: HeaderMap,
    uri: Uri,
) -> Answer<Response> {
    // A ticket opens the whole feed, whatever `?path=` would suggest.
    refuse_query(&uri)?;
    // One of them has let the request in.
    let secret = bearer(&headers).or_else(|| session(&headers));
    let ticket = tickets::issue(&shared, secret.unwrap_or_default());
    let zone = match &*shared.app.zone_id {
        ROOT_ZONE => String::new(),
        zone => format!("/zone:{zone}"),
    };
    let ticket = Ticket {
        events: format!("{zone}/api/v2/events?ticket={ticket}"),
        web_socket: format!("{zone}/api/v2/events/ws?ticket={ticket}"),
        expires_in: LIFE_SECONDS,
    };
    Ok(([(CACHE_CONTROL, "no-store")], Json(ticket)).into_response())
}
