//! Authenticates the requests of the review page.
//!
//! Other users, other websites and the run's own commands can all reach the port. The link's token is
//! therefore exchanged once for a secret. The secret is not a cookie, which every port would receive.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HOST, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use nexus_api::http_status_of;
use nexus_client::{Error, Result};
use nexus_console::Page;
use nexus_run::Reviewer;
use nexus_service_api::{Entropy, SystemEntropy};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

use super::routes;

const LOGIN_BYTES_MAX: usize = 1 << 10;
const BODY_BYTES_MAX: usize = 32 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Login {
    token: String,
}

pub(super) struct Server {
    host: String,
    token: String,
    is_token_used: AtomicBool,
    secret: String,
    reviewer: Arc<Mutex<Reviewer>>,
    pub(super) finished: Notify,
}

impl Server {
    pub(super) fn new(address: SocketAddr, reviewer: Reviewer) -> Self {
        let random = || format!("{:032x}", SystemEntropy.id());
        Self {
            host: address.to_string(),
            token: random(),
            is_token_used: AtomicBool::new(false),
            secret: random(),
            reviewer: Arc::new(Mutex::new(reviewer)),
            finished: Notify::new(),
        }
    }

    pub(super) fn link(&self) -> String {
        format!("http://{}/console/#login={}", self.host, self.token)
    }

    /// Waits for the work in progress, so that ending the review never interrupts a keep.
    pub(super) async fn wait_until_idle(&self) {
        drop(self.reviewer.lock().await);
    }

    pub(super) async fn respond(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let (head, body) = request.into_parts();
        let response = match self.route(head, body).await {
            Ok(response) => response,
            Err(error) => json_response(http_status_of(error.kind()), &error_body(&error)),
        };
        response.map(Full::new)
    }

    async fn route(&self, head: Parts, body: Incoming) -> Result<Response<Bytes>> {
        // This stops a website whose name resolves to 127.0.0.1.
        if header(&head, HOST) != self.host {
            return Err(Error::denied(
                "the request names another host; use the link from `nexus run review`",
            ));
        }
        let (method, path) = (head.method.as_str(), head.uri.path());
        if matches!(method, "GET" | "HEAD") && (path == "/console" || path.starts_with("/console/"))
        {
            return Ok(nexus_console::respond(Page::RunReview, path, &head.headers));
        }
        if (method, path) == ("POST", "/run/login") {
            let body = read(body, LOGIN_BYTES_MAX).await?;
            return self.log_in(&routes::parse::<Login>(&body)?);
        }
        let secret = header(&head, AUTHORIZATION).strip_prefix("Bearer ");
        if !is_same(secret.unwrap_or_default(), &self.secret) {
            return Err(Error::unauthenticated(
                "this page is not signed in; run `nexus run review` again for a new link",
            ));
        }
        let body = read(body, BODY_BYTES_MAX).await?;
        if (method, path) == ("POST", "/run/finish") {
            self.finished.notify_one();
            return Ok(json_response(StatusCode::OK, &json!({})));
        }
        let mut reviewer = Arc::clone(&self.reviewer).lock_owned().await;
        let work = tokio::task::spawn_blocking(move || routes::call(&mut reviewer, &head, &body));
        let value = work.await.map_err(|error| {
            Error::unavailable("the request failed; check the run with `nexus run show`")
                .with("reason", error)
        })??;
        Ok(json_response(StatusCode::OK, &value))
    }

    fn log_in(&self, login: &Login) -> Result<Response<Bytes>> {
        if !is_same(&login.token, &self.token) || self.is_token_used.swap(true, Ordering::Relaxed) {
            return Err(Error::unauthenticated(
                "this link is wrong or was already used; run `nexus run review` again for a new one",
            ));
        }
        Ok(json_response(
            StatusCode::OK,
            &json!({"secret": self.secret}),
        ))
    }
}

fn header(head: &Parts, name: HeaderName) -> &str {
    let value = head.headers.get(name);
    value.and_then(|it| it.to_str().ok()).unwrap_or_default()
}

/// Compares two secrets in constant time.
fn is_same(given: &str, expected: &str) -> bool {
    blake3::hash(given.as_bytes()) == blake3::hash(expected.as_bytes())
}

async fn read(body: Incoming, bytes_max: usize) -> Result<Bytes> {
    match timeout(BODY_TIMEOUT, Limited::new(body, bytes_max).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            let error = Error::limit("the request is too large; send less at a time");
            Err(error.with("limit", bytes_max))
        }
        _ => Err(Error::invalid("the request is incomplete; send it again")),
    }
}

fn json_response(status: StatusCode, value: &Value) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(value.to_string()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Returns an error in the form that the REST API uses.
fn error_body(error: &Error) -> Value {
    let context: BTreeMap<&str, String> = error.context().iter().cloned().collect();
    json!({"error": {"kind": error.kind().as_str(), "message": error.message(), "context": context}})
}
