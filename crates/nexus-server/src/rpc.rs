//! The HTTP transport of JSON-RPC: routes, headers and bodies. The methods are in `nexus-jsonrpc`.

use std::sync::Arc;

use axum::extract::{Extension, Request};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use http::header::{CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use nexus_dispatch::Idempotency;
use nexus_jsonrpc::error::RpcError;
use nexus_jsonrpc::{Call, IsCached, Reply, envelope};
use nexus_service_api::Rights;
use serde_json::json;

use crate::credential;
use crate::protocol::{self, ERROR_HEADER, INTERNAL, INTERNAL_MESSAGE};
use crate::rest::{Name, Zone, not_modified, refuse_conditions, refuse_query, whole_body};
use crate::shared::Shared;

/// Returns the routes that need a key.
pub(crate) fn router() -> Router {
    Router::new()
        .route("/api/nfs/{method}", post(handle))
        .route("/api/auth/whoami", get(whoami))
}

/// Returns the route that lists the methods, which needs no key.
pub(crate) fn described() -> Router {
    let status = || async { Json(nexus_jsonrpc::status()) };
    Router::new().route("/api/nfs/status", get(status))
}

/// Returns the method that a path names, or `unknown` if there is no such method.
pub(crate) fn operation(path: &str) -> &'static str {
    let name = path.strip_prefix("/api/nfs/").unwrap_or_default();
    nexus_jsonrpc::known_method(name).unwrap_or("unknown")
}

async fn whoami(Zone(zone): Zone) -> Json<serde_json::Value> {
    let principal = &zone.context().principal;
    Json(json!({
        "authenticated": true,
        "subject_type": principal.kind.as_str(),
        "subject_id": principal.id,
        "tenant_id": principal.zone,
        "zone_id": principal.zone,
        "is_admin": principal.rights == Rights::Admin,
        "inherit_permissions": true,
        "user": principal.id,
    }))
}

/// Handles one call. Every response except 304 is HTTP 200 with a JSON-RPC envelope, even for
/// errors.
async fn handle(
    Name(method): Name,
    Extension(shared): Extension<Shared>,
    Zone(zone): Zone,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let idempotency = parts.extensions.get::<Idempotency>().cloned();
    let bearer = credential::bearer(&parts.headers).map(str::to_owned);
    let is_cached = condition(&parts.headers);
    let head = check_head(&parts, &method);
    let body = match whole_body(Request::from_parts(parts, body), &shared).await {
        Ok(body) => body,
        Err(error) => return refusal("null", &RpcError::from(error)),
    };
    let request = match envelope::open(&body, &method) {
        Ok(request) => request,
        Err((id, error)) => return refusal(id, &error),
    };
    if let Err(error) = head {
        return refusal(request.id, &error.into());
    }
    let mut idempotency = idempotency.filter(|_| nexus_jsonrpc::is_single_commit(&method));
    if let Some(name) = &mut idempotency {
        let hash = blake3::hash(request.params.as_bytes());
        name.request.extend(hash.as_bytes());
    }
    let mut call = Call {
        zone: zone.with_idempotency(idempotency),
        clock: Arc::clone(&shared.app.clock),
        entropy: Arc::clone(&shared.app.entropy),
        entries_max: shared.app.limits.unpaged_entries_max,
        bytes_max: shared.app.limits.unpaged_bytes_max,
        bearer,
        is_cached,
    };
    let notes = call.zone.take_notes();
    let mut response = match nexus_jsonrpc::run(&call, &request).await {
        Ok(reply) => answer(request.id, reply),
        Err(error) => refusal(request.id, &error),
    };
    notes.left_out.write_to(response.headers_mut());
    let header = notes
        .level()
        .map(|it| [(protocol::REPLICATION_HEADER, it.as_str())]);
    (header, response).into_response()
}

fn condition(headers: &HeaderMap) -> Option<IsCached> {
    headers.get(IF_NONE_MATCH)?;
    let headers = headers.clone();
    Some(Box::new(move |etag| not_modified(&headers, etag)))
}

/// Rejects query parameters and conditional headers. The only exception is `If-None-Match` on
/// `read`.
fn check_head(parts: &Parts, method: &str) -> nexus_kernel::Result<()> {
    refuse_query(&parts.uri)?;
    if method != "read" || !parts.headers.contains_key(IF_NONE_MATCH) {
        return refuse_conditions(&parts.headers);
    }
    let mut others = parts.headers.clone();
    others.remove(IF_NONE_MATCH);
    refuse_conditions(&others)
}

fn answer(id: &str, reply: Reply) -> Response {
    let mut response = match &reply.json {
        Some(json) => enveloped(envelope::result(id, json)),
        None => StatusCode::NOT_MODIFIED.into_response(),
    };
    if let Some(etag) = reply.etag {
        let etag = HeaderValue::try_from(format!("\"{etag}\"")).expect("an etag is ASCII");
        response.headers_mut().insert(ETAG, etag);
    }
    response
}

fn enveloped(body: Vec<u8>) -> Response {
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}

/// Returns the response for an internal server error.
pub(crate) fn internal() -> Response {
    refusal("null", &RpcError::internal(INTERNAL, INTERNAL_MESSAGE))
}

fn refusal(id: &str, error: &RpcError) -> Response {
    if let Some(cause) = &error.cause {
        protocol::log(cause);
    }
    let mut response = enveloped(envelope::error(id, error));
    response
        .headers_mut()
        .insert(ERROR_HEADER, HeaderValue::from_static(error.kind));
    response
}
