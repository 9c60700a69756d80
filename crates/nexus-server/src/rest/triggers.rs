//! The trigger URLs through which external systems start workflows. The secret in the URL is the
//! credential.

use axum::extract::{Extension, Path, Request};
use axum::routing::post;
use axum::{Json, Router};
use http::StatusCode;
use nexus_dispatch::requests::TriggerWorkflow;
use nexus_kernel::Error;
use serde_json::{Value, json};

use super::extract::{Zone, whole_body};
use super::problem::Answer;
use crate::auth::named;
use crate::shared::Shared;

/// The headers by which senders identify a request, so that a repeated delivery is recognised.
const KEYS: [&str; 3] = ["idempotency-key", "webhook-id", "x-github-delivery"];

pub(crate) fn router() -> Router {
    Router::new().route("/triggers/{secret}", post(trigger))
}

async fn trigger(
    Extension(shared): Extension<Shared>,
    Zone(zone): Zone,
    Path(secret): Path<String>,
    request: Request,
) -> Answer<(StatusCode, Json<Value>)> {
    let given = KEYS
        .into_iter()
        .find(|name| request.headers().contains_key(*name));
    let key = named(request.headers(), given.unwrap_or(KEYS[0]))?.map(str::to_owned);
    let too_long = |why| {
        Error::limit(
            "the body is larger than 16 KiB, or was interrupted; write large data to a \
             file instead",
        )
        .because(why)
    };
    let body = whole_body(request, &shared).await.map_err(too_long)?;
    shared.admit()?;
    let run = zone.call(TriggerWorkflow { secret, body, key }).await?;
    Ok((StatusCode::ACCEPTED, Json(json!({ "run": run }))))
}
