//! Middleware that wraps every request: it assigns a request id, opens a tracing span, records
//! metrics and slow requests, ends a body that stalls, and catches panics.

use std::borrow::Cow;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::response::Response;
use futures::FutureExt;
use http::{HeaderValue, Method};
use nexus_kernel::Result;
use tower_http::timeout::TimeoutBody;
use tracing::Instrument;
use tracing::field::Empty;

use crate::auth::named;
use crate::protocol::{ERROR_HEADER, Protocol};
use crate::shared::Shared;
use crate::stopwatch::Stopwatch;
use crate::{audit, grpc, rpc};

const REQUEST_ID: &str = "x-request-id";
const TRACEPARENT: &str = "traceparent";

/// The id of a request, which appears in logs, in operation records and in the response.
#[derive(Clone, Debug)]
pub(crate) struct RequestId(pub(crate) Arc<str>);

pub(crate) async fn observe<F: Future<Output = Response>>(
    shared: &Shared,
    mut request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let started = Instant::now();
    let protocol = Protocol::of_request(&request);
    let operation = operation(protocol, &request);
    let (id, refusal) = match request_id(shared, &request) {
        Ok(id) => (id, None),
        Err(error) => (fresh_id(shared), Some(error)),
    };
    let span = tracing::info_span!("request", id = %id, door = protocol.as_str(), %operation, otel.name = Empty, otel.kind = Empty);
    let watching = &shared.services.watching;
    if let Some(tracer) = &watching.tracer {
        let parent = request.headers().get(TRACEPARENT);
        tracer.begin(
            &span,
            &operation,
            parent.and_then(|value| value.to_str().ok()),
        );
    }
    request.extensions_mut().insert(RequestId(Arc::clone(&id)));
    let silence_max = shared.app.limits.silence_max;
    let request = request.map(|body| Body::new(TimeoutBody::new(silence_max, body)));
    let answer = async {
        let stopwatch = Stopwatch {
            slow: watching.slow,
            started,
            zone: &shared.app.zone_id,
            protocol: protocol.as_str(),
            operation: &operation,
            request_id: &id,
            outcome: None,
        };
        let response = match refusal {
            Some(error) => protocol.refuse(error),
            None => caught(protocol, pin!(next(request))).await,
        };
        stopwatch.stop(outcome(&response));
        response
    };
    // Pinned here, so that each wrapper holds a pointer and not another copy of the future.
    let (mut response, noted) = audit::noting(pin!(answer).instrument(span.clone())).await;
    for reason in noted.reasons {
        shared.record_refusal(noted.who.as_deref(), Some(&id), &operation, reason);
    }
    if let Ok(id) = HeaderValue::from_str(&id) {
        response.headers_mut().insert(REQUEST_ID, id);
    }
    let outcome = outcome(&response);
    let elapsed = started.elapsed();
    let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
    span.in_scope(
        || tracing::debug!(%outcome, status = response.status().as_u16(), micros, "done"),
    );
    if let Some(tracer) = &watching.tracer {
        let actor = noted.who.map(|who| who.actor());
        tracer.end(&span, actor.as_deref(), &outcome);
    }
    shared
        .common
        .metrics
        .request(protocol, operation, outcome, elapsed);
    response
}

pub(crate) fn request_id(shared: &Shared, request: &Request) -> Result<Arc<str>> {
    let given = named(request.headers(), REQUEST_ID)?;
    Ok(given.map_or_else(|| fresh_id(shared), Arc::from))
}

fn fresh_id(shared: &Shared) -> Arc<str> {
    format!("{:032x}", shared.app.entropy.id()).into()
}

/// Converts a handler's panic into an internal error response, so that other requests are
/// unaffected.
async fn caught(protocol: Protocol, answer: impl Future<Output = Response>) -> Response {
    match AssertUnwindSafe(answer).catch_unwind().await {
        Ok(response) => response,
        Err(panic) => {
            let message = panic
                .downcast_ref::<&str>()
                .copied()
                .or_else(|| panic.downcast_ref::<String>().map(String::as_str));
            tracing::error!(message, "a handler panicked");
            protocol.failed()
        }
    }
}

/// Returns the name of the requested operation. The set of names is bounded, so they are safe as
/// metric labels.
fn operation(protocol: Protocol, request: &Request) -> Cow<'static, str> {
    let path = request.uri().path();
    let route = request.extensions().get::<MatchedPath>();
    match protocol {
        Protocol::Grpc => match route.and_then(|route| grpc::operation(route.as_str())) {
            Some(method) => method.to_owned().into(),
            None => grpc::served_at(path)
                .map_or("unknown", |it| it.row.method)
                .into(),
        },
        Protocol::JsonRpc => rpc::operation(path).into(),
        Protocol::S3 => {
            let target = match path.trim_matches('/') {
                "" => "/",
                path if path.contains('/') => "/{bucket}/{key}",
                _ => "/{bucket}",
            };
            [known(request.method()), target].join(" ").into()
        }
        Protocol::Rest | Protocol::Mcp | Protocol::Scim | Protocol::Plain => match route {
            Some(matched) => [known(request.method()), matched.as_str()].join(" ").into(),
            None => "unknown".into(),
        },
    }
}

fn known(method: &Method) -> &str {
    match *method {
        Method::GET
        | Method::HEAD
        | Method::PUT
        | Method::POST
        | Method::DELETE
        | Method::PATCH => method.as_str(),
        _ => "OTHER",
    }
}

/// Returns `ok`, the kind of the error in the response, or `refused` for a client error without a
/// kind.
fn outcome(response: &Response) -> Cow<'static, str> {
    let kind = response
        .headers()
        .get(ERROR_HEADER)
        .and_then(|value| value.to_str().ok());
    match kind {
        Some(kind) => kind.to_owned().into(),
        None if response.status().is_client_error() => "refused".into(),
        None => "ok".into(),
    }
}
