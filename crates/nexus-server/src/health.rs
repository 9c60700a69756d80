//! The routes `/health`, `/ready` and `/metrics`. They need no key and reveal no secrets.

use std::time::Duration;

use axum::extract::Extension;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use http::header::CONTENT_TYPE;
use http::{Method, Request, StatusCode};
use nexus_app::Gauges;
use nexus_dispatch::requests::CheckReady;
use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::Context;
use serde_json::json;

use crate::metrics::Metrics;
use crate::shared::Shared;

/// How long the stores may take to respond before the node is reported as not ready.
const READY_WITHIN: Duration = Duration::from_secs(2);

/// What a cluster member reports about itself.
pub trait MemberHealth: Gauges {
    /// Fails with the reason if clients should use another member.
    fn check_ready(&self) -> Result<Revision>;
}

/// Returns whether a request is for one of these routes, which never wait for other members.
pub(crate) fn is_probe<B>(request: &Request<B>) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD)
        && matches!(request.uri().path(), "/health" | "/ready" | "/metrics")
        && !crate::s3_request::is_s3(request)
}

/// Answers a probe on a cluster member.
pub(crate) async fn of_member(
    path: &str,
    ready: impl FnOnce() -> Result<Revision>,
    metrics: &Metrics,
) -> Response {
    match path {
        "/health" => health().await.into_response(),
        "/ready" => readiness(ready()),
        _ => scraped(metrics),
    }
}

pub(crate) fn router() -> Router {
    Router::new()
        .route("/health", get(health))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
}

/// Reports that the process is alive.
async fn health() -> Json<serde_json::Value> {
    Json(json!({
        "status": "healthy",
        "service": "nexus",
        "version": env!("CARGO_PKG_VERSION"),
        "enforce_permissions": true,
        "has_auth": true,
    }))
}

/// Reports whether the stores respond.
async fn ready(Extension(shared): Extension<Shared>) -> Response {
    let zone = shared.client(Context::system());
    let check = async {
        if let Some(barrier) = &shared.services.gate {
            barrier.pass().await?;
        }
        zone.call(CheckReady).await
    };
    let answer = tokio::time::timeout(READY_WITHIN, check).await;
    let late = |_| {
        Err(Error::unavailable(
            "the stores did not respond in time; see the node's log",
        ))
    };
    readiness(
        answer
            .unwrap_or_else(late)
            .inspect_err(crate::protocol::log),
    )
}

fn readiness(checked: Result<Revision>) -> Response {
    match checked {
        Ok(revision) => Json(json!({ "status": "ready", "revision": revision.0 })).into_response(),
        Err(error) => {
            let body = json!({ "status": "not ready", "reason": error.message() });
            (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
        }
    }
}

async fn metrics(Extension(shared): Extension<Shared>) -> Response {
    scraped(&shared.common.metrics)
}

fn scraped(metrics: &Metrics) -> Response {
    const TEXT: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    match metrics.text() {
        Ok(text) => ([(CONTENT_TYPE, TEXT)], text).into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
