//! JSON-RPC, as clients of the Python Nexus speak it.

use std::collections::BTreeMap;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use http::header::{CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use nexus_dispatch::Idempotency;
use nexus_service_api::Rights;
use serde_json::json;

use crate::door::ERROR_HEADER;
use crate::rest::{Caller, Name, refuse_conditions, refuse_query, whole_body};
use crate::shared::Shared;

mod agents;
mod bulk;
mod call;
mod consent;
mod content;
mod envelope;
mod error;
mod history;
mod keys;
mod learning;
mod limited;
mod memories;
mod namespaces;
mod parameters;
mod relations;
mod sandboxes;
mod search;
mod shares;
mod skills;
mod table;
mod tree;
mod value;
mod workspaces;
mod zone;

use call::Call;
use error::RpcError;

/// The calls, which need a key.
pub(crate) fn router() -> Router<Shared> {
    Router::new()
        .route("/api/nfs/{method}", post(handle))
        .route("/api/auth/whoami", get(whoami))
}

/// What may be called, which needs none.
pub(crate) fn described() -> Router<Shared> {
    Router::new().route("/api/nfs/status", get(status))
}

/// The method a path names; `unknown` if there is none.
pub(crate) fn operation(path: &str) -> &'static str {
    let method = path.strip_prefix("/api/nfs/").and_then(table::find);
    method.map_or("unknown", |method| method.name)
}

async fn status() -> Json<serde_json::Value> {
    let parameters = table::METHODS.iter();
    let parameters = parameters.map(|method| (method.name, (method.parameters)()));
    Json(json!({
        "status": "running",
        "service": "nexus",
        "version": env!("CARGO_PKG_VERSION"),
        "methods": table::METHODS.iter().map(|method| method.name).collect::<Vec<_>>(),
        "parameters": parameters.collect::<BTreeMap<_, _>>(),
    }))
}

async fn whoami(Caller(context): Caller) -> Json<serde_json::Value> {
    let principal = &context.principal;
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

/// One call: every answer but 304 is HTTP 200 with an envelope, errors too.
async fn handle(
    Name(method): Name,
    State(shared): State<Shared>,
    Caller(context): Caller,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let (headers, once) = (
        parts.headers.clone(),
        parts.extensions.get::<Idempotency>().cloned(),
    );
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
    let mut call = Call::new(shared, context, headers);
    if let Some(mut name) = once.filter(|_| table::SINGLE_COMMITS.contains(&method.as_str())) {
        name.request
            .extend(blake3::hash(request.params.as_bytes()).as_bytes());
        call.files = call.files.once(&name.key, &name.request);
    }
    match dispatch(&call, &request).await {
        Ok(reply) => answer(request.id, reply),
        Err(error) => refusal(request.id, &error),
    }
}

/// Refuses parameters in the URL and conditions in headers. Only `read` heeds one, `If-None-Match`.
fn check_head(parts: &Parts, method: &str) -> nexus_kernel::Result<()> {
    refuse_query(&parts.uri)?;
    if method != "read" || !parts.headers.contains_key(IF_NONE_MATCH) {
        return refuse_conditions(&parts.headers);
    }
    let mut others = parts.headers.clone();
    others.remove(IF_NONE_MATCH);
    refuse_conditions(&others)
}

async fn dispatch(call: &Call, request: &envelope::Request<'_>) -> Result<Reply, RpcError> {
    let method =
        table::find(&request.method).ok_or_else(|| RpcError::no_method(&request.method))?;
    if let Some(fields) = (method.parameters)() {
        parameters::check(call, method.name, fields, request.params)?;
    }
    let result = (method.run)(call, request.params).await;
    result.map_err(|error| error.about(request.params))
}

/// What a call answers: JSON, and of a read the etag.
pub(super) struct Reply {
    json: Vec<u8>,
    etag: Option<nexus_fs::Etag>,
    not_modified: bool,
}

fn answer(id: &str, reply: Reply) -> Response {
    let mut response = if reply.not_modified {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        enveloped(envelope::result(id, &reply.json))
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

/// The answer of a server that failed.
pub(crate) fn internal() -> Response {
    refusal("null", &RpcError::internal())
}

fn refusal(id: &str, error: &RpcError) -> Response {
    let mut response = enveloped(envelope::error(id, error));
    response
        .headers_mut()
        .insert(ERROR_HEADER, HeaderValue::from_static(error.kind()));
    response
}
