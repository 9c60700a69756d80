//! CORS, as defined in the Fetch standard: lets web pages from the allowed origins read the node's
//! responses.
//!
//! Credentialed requests are not allowed. Such a page must supply its own key or ticket, and can
//! never act with the cookie of the person who views it.

use axum::extract::{Extension, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::{HeaderValue, Method, StatusCode};

use crate::credential::is_for_oauth_clients;
use crate::shared::Shared;

/// Returns whether a request comes from a web page that may call its route.
pub(crate) fn is_allowed(shared: &Shared, request: &Request) -> bool {
    request.headers().get(ORIGIN).is_some_and(|origin| {
        is_for_oauth_clients(request.uri().path())
            || shared
                .services
                .origins
                .iter()
                .any(|allowed| origin == allowed)
    })
}

/// Middleware that responds to preflight requests and adds the CORS headers. Not every `OPTIONS`
/// request is a preflight, because tus also uses that method.
pub(crate) async fn allow(
    Extension(shared): Extension<Shared>,
    request: Request,
    next: Next,
) -> Response {
    let names = [
        ORIGIN,
        ACCESS_CONTROL_REQUEST_METHOD,
        ACCESS_CONTROL_REQUEST_HEADERS,
    ];
    let [origin, method, headers] = names.map(|name| request.headers().get(name).cloned());
    let origin = origin.filter(|_| is_allowed(&shared, &request));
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
