//! Pages of other origins that may read the node's answers (CORS, in the Fetch standard).
//!
//! Credentials are not allowed, so such a page brings a key or a ticket of its own, and never acts
//! by the cookie of whoever looks at it.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::{HeaderValue, Method, StatusCode};

/// Not every `OPTIONS` is a browser's question: tus has one of its own.
pub(crate) async fn allow(
    State(origins): State<Arc<[String]>>,
    request: Request,
    next: Next,
) -> Response {
    let asked = [
        ORIGIN,
        ACCESS_CONTROL_REQUEST_METHOD,
        ACCESS_CONTROL_REQUEST_HEADERS,
    ];
    let [origin, method, headers] = asked.map(|name| request.headers().get(name).cloned());
    let origin = origin.filter(|origin| origins.iter().any(|allowed| origin == allowed));
    let method = method.filter(|_| request.method() == Method::OPTIONS);
    let mut response = match method.filter(|_| origin.is_some()) {
        Some(method) => {
            let headers = headers.unwrap_or(HeaderValue::from_static(""));
            let allowed = [
                (ACCESS_CONTROL_ALLOW_METHODS, method),
                (ACCESS_CONTROL_ALLOW_HEADERS, headers),
                (ACCESS_CONTROL_MAX_AGE, HeaderValue::from(600)),
            ];
            (StatusCode::NO_CONTENT, allowed).into_response()
        }
        None => next.run(request).await,
    };
    let headers = response.headers_mut();
    headers.append(VARY, ORIGIN.into());
    if let Some(origin) = origin {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
    }
    response
}
