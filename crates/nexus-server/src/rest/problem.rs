//! Converts errors to REST responses with a JSON body.

use std::collections::BTreeMap;

use axum::Json;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::WWW_AUTHENTICATE;
use nexus_kernel::{Error, Kind, Outcome};
use serde::Serialize;
use utoipa::ToSchema;

use crate::error_table::{http_status, retry_after};
use crate::protocol::{self, ERROR_HEADER};

/// An error returned by a REST handler.
#[derive(Debug)]
pub(crate) struct Problem(pub(crate) Error);

pub(crate) type Answer<T> = Result<T, Problem>;

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

/// The body of every error response.
#[derive(Serialize, ToSchema)]
#[schema(as = Error)]
pub(crate) struct Body {
    error: Details,
    /// A copy of the message, present only if the key is missing or invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = ErrorDetails)]
struct Details {
    /// The kind of the error: `not_found`, `already_exists`, `wrong_type`, `not_empty`,
    /// `invalid_argument`, `unauthenticated`, `permission_denied`, `conflict`, `limit_exceeded`,
    /// `unsupported`, `unavailable`, `corrupt` or `internal`.
    kind: &'static str,
    /// Why the request failed, and what to do next.
    message: String,
    /// Named details of the error, such as the path, the limit or the etag.
    context: BTreeMap<&'static str, String>,
    /// `not_applied`, or `unknown` if the change may have been applied despite the error.
    outcome: &'static str,
}

impl Body {
    fn of(error: &Error) -> Self {
        let outcome = match error.outcome() {
            Outcome::NotApplied => "not_applied",
            Outcome::Unknown => "unknown",
        };
        let context = error.context().iter().cloned().collect();
        let (kind, message) = (error.kind(), error.message().to_owned());
        let detail = (kind == Kind::Unauthenticated).then(|| message.clone());
        Self {
            error: Details {
                kind: kind.as_str(),
                message,
                context,
                outcome,
            },
            detail,
        }
    }
}

/// Logs an error that ends a stream, and returns its JSON.
pub(super) fn ending_stream(error: &Error) -> String {
    protocol::log(error);
    serde_json::to_string(&Body::of(error)).expect("an error always serialises to JSON")
}

/// Returns the response for an internal server error.
pub(crate) fn internal() -> Response {
    let error = Details {
        kind: protocol::INTERNAL,
        message: protocol::INTERNAL_MESSAGE.to_owned(),
        context: BTreeMap::new(),
        outcome: "unknown",
    };
    let body = Body {
        error,
        detail: None,
    };
    let headers = [(ERROR_HEADER, protocol::INTERNAL)];
    (StatusCode::INTERNAL_SERVER_ERROR, headers, Json(body)).into_response()
}

impl Problem {
    /// Builds the error response with the given HTTP status.
    pub(crate) fn with_status(self, status: StatusCode) -> Response {
        let error = self.0;
        protocol::log(&error);
        let kind = [(ERROR_HEADER, error.kind().as_str())];
        let is_anonymous = error.kind() == Kind::Unauthenticated;
        let challenge = is_anonymous.then_some([(WWW_AUTHENTICATE, "Bearer")]);
        (status, kind, challenge, Json(Body::of(&error))).into_response()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let wait = retry_after(&self.0);
        let status = http_status(&self.0);
        (wait, self.with_status(status)).into_response()
    }
}
