//! The change feed: pages to wait for, server-sent events, lines, and a WebSocket.

use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use nexus_api::FeedPosition;
use nexus_app::page_limit;
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::{Feed, Watch, WatchQuery, WatchStart};
use nexus_kernel::{Error, Result};
use nexus_types::ChangeKind;
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::{Query, Zone, accepts};
use super::ndjson::NDJSON;
use super::problem::{self, Answer};
use crate::shared::Shared;

mod event;
mod stream;
mod ticket;
mod ws;

pub(super) use ticket::{__path_events_ticket, events_ticket};
pub(super) use ws::{__path_events_ws, events_ws};

/// Longest time that a page is waited for.
const WAIT_MAX: Duration = Duration::from_secs(60);

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct EventsParams {
    /// An absolute glob, which the path or the old path has to match; a directory stands for all below. Of several, put commas
    /// between and braces around them.
    pattern: Option<String>,
    /// One or more of `file_write`, `file_delete` and so on, with commas between.
    kind: Option<String>,
    /// Only by this principal, as `kind:id`.
    actor: Option<String>,
    /// Only of this run of an agent.
    session: Option<String>,
    /// Refused unless it is the zone of the key.
    zone: Option<String>,
    /// Begin after this position: a revision, or the id of an event, like `42.0`. From now unless
    /// given.
    after: Option<String>,
    /// Begin where this cursor is; then leave `after` out.
    cursor: Option<String>,
    /// Tell only what is durable.
    #[serde(default)]
    durable: bool,
    /// Of a page: how long to wait until there is something, up to `60s`.
    wait: Option<String>,
    /// Of a page: most events; 1,000 unless given.
    limit: Option<usize>,
    /// In place of a key: from `POST /api/v2/events/ticket`.
    #[expect(
        dead_code,
        reason = "it is read where credentials are, and described here"
    )]
    ticket: Option<String>,
}

/// What happens in the zone, one event for each change, in order and without a gap.
///
/// Answers a page of what came after a position, and waits for it for as long as `wait` says; ask
/// on with its `next` as `after`. To those who accept `text/event-stream` it sends events as they
/// happen; an event's id is its position, so that a browser that comes back goes on where it was.
/// To those who accept `application/x-ndjson` it sends one event a line, and an empty line in every
/// silence.
#[utoipa::path(
    get, path = "/api/v2/events", tag = "feed", params(EventsParams),
    responses((status = 200, body = event::PageBody<'static>), (status = "default", body = problem::Body)),
)]
pub(super) async fn events(
    Zone(zone): Zone,
    State(shared): State<Shared>,
    Query(params): Query<EventsParams>,
    headers: HeaderMap,
) -> Answer<Response> {
    let wait = parse_wait(params.wait.as_deref().unwrap_or("0"))?;
    let limit = page_limit(params.limit)?;
    let mut feed = open(&zone, params, &headers).await?;
    let mut streams = [stream::EVENT_STREAM, NDJSON].into_iter();
    if let Some(content_type) = streams.find(|kind| accepts(&headers, kind)) {
        return Ok(stream::answer(feed, &shared, content_type));
    }
    crate::audit::note_wait(!wait.is_zero());
    let next = feed.next_within(wait);
    // The page is empty if nothing came in time, or the node stops.
    let batch = shared.app.closing.run_until_cancelled(next).await;
    let page = match batch.transpose()?.flatten() {
        Some(batch) => event::page(&batch, limit, &shared.app.zone_id),
        None => event::written(Vec::new(), feed.position()),
    };
    Ok(([(CONTENT_TYPE, "application/json")], page).into_response())
}

async fn open(
    zone: &ZoneClient,
    params: EventsParams,
    headers: &HeaderMap,
) -> Result<Box<dyn Feed>> {
    let start = match (last_seen(headers)?, params.after, params.cursor) {
        (Some(seen), _, _) => WatchStart::After(seen),
        (None, Some(_), Some(_)) => {
            return Err(Error::invalid(
                "events begin after a position or at a cursor; leave one of them out",
            ));
        }
        (None, Some(after), None) => WatchStart::After(after.parse()?),
        (None, None, Some(cursor)) => WatchStart::Cursor(cursor),
        (None, None, None) => WatchStart::Now,
    };
    let kinds = params.kind.iter().flat_map(|kinds| kinds.split(','));
    let kind = |name: &str| name.parse::<ChangeKind>().map(Into::into);
    let query = WatchQuery {
        patterns: params.pattern.into_iter().collect(),
        kinds: kinds.map(kind).collect::<Result<_>>()?,
        actor: params.actor,
        session: params.session,
        start,
        durable: params.durable,
    };
    let watch = Watch {
        query,
        zone: params.zone,
    };
    zone.call(watch).await
}

/// Where a reader of events was; an empty `Last-Event-ID` says that it has seen none.
fn last_seen(headers: &HeaderMap) -> Result<Option<FeedPosition>> {
    let Some(value) = headers.get("last-event-id").filter(|id| !id.is_empty()) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or_default();
    text.parse()
        .map(Some)
        .map_err(|error: Error| error.with("header", "last-event-id"))
}

/// Parses the parameter `wait`.
pub fn parse_wait(text: &str) -> Result<Duration> {
    let (digits, millis) = match text.strip_suffix("ms") {
        Some(digits) => (digits, 1),
        None => (text.strip_suffix('s').unwrap_or(text), 1000),
    };
    let count: Option<u64> = digits.parse().ok();
    let wait = count.and_then(|count| count.checked_mul(millis));
    wait.map(Duration::from_millis)
        .filter(|wait| *wait <= WAIT_MAX)
        .ok_or_else(|| {
            Error::invalid("wait is a time from 0s to 60s, like 30s or 500ms")
                .with("wait", text.escape_debug())
        })
}
