//! The route that issues tickets, with which browsers open the change feed.

use axum::extract::Extension;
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
    /// The URL of the feed on this node, including the ticket. Append further parameters with `&`.
    events: String,
    /// The URL of the feed's WebSocket, including the ticket.
    web_socket: String,
    /// The number of seconds for which the ticket can open a connection. An open connection
    /// outlives the ticket.
    expires_in: u32,
}

/// Get feed URLs that need no header, for a browser's `EventSource` and `WebSocket`.
#[utoipa::path(
    post, path = "/api/v2/events/ticket", tag = "feed",
    responses((status = 200, body = Ticket), (status = "default", body = problem::Body)),
)]
pub(in crate::rest) async fn events_ticket(
    Extension(shared): Extension<Shared>,
    headers: HeaderMap,
    uri: Uri,
) -> Answer<Response> {
    // Reject parameters such as `?path=`, which would suggest a restriction. A ticket always opens
    // the whole feed.
    refuse_query(&uri)?;
    // The request was authenticated with one of these two credentials.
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
