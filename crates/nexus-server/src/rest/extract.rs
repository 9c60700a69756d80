//! The axum extractors of the REST handlers. They reject malformed requests with Nexus errors.

use std::collections::BTreeMap;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use nexus_app::encoded::wrong;
use nexus_dispatch::ZoneClient;
use nexus_kernel::{Error, Result};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::conditions::refuse_conditions;
use super::problem::Problem;
use crate::shared::Shared;
use crate::wrong_json::in_words;

/// The URL prefix of files.
const FILES: &str = "/api/v2/files";

/// Extracts a client for the zone, with the caller's rights.
pub(crate) struct Zone(pub(crate) ZoneClient);

impl FromRequestParts<()> for Zone {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, Problem> {
        Ok(Self(
            Shared::of(&parts.extensions).client_of(&parts.extensions, None)?,
        ))
    }
}

/// Extracts the file path from the URL.
pub(crate) struct FilePath(pub(crate) String);

impl FromRequestParts<()> for FilePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, Problem> {
        let encoded = parts.uri.path().strip_prefix(FILES).unwrap_or_default();
        let decoded = percent_decode_str(encoded).decode_utf8().map_err(|_| {
            Error::invalid("a path must be percent-encoded UTF-8").with("path", encoded)
        })?;
        Ok(Self(decoded.into()))
    }
}

/// Extracts the single path parameter of a route that does not name a file.
pub(crate) struct Name(pub(crate) String);

impl FromRequestParts<()> for Name {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, Problem> {
        match axum::extract::Path::from_request_parts(parts, &()).await {
            Ok(axum::extract::Path(name)) => Ok(Self(name)),
            Err(rejection) => Err(Error::invalid(rejection.body_text()).into()),
        }
    }
}

/// Extracts the query parameters.
pub(crate) struct Query<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequestParts<()> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, Problem> {
        Ok(Self(query(&parts.uri)?))
    }
}

pub(crate) fn query<T: DeserializeOwned>(uri: &Uri) -> Result<T> {
    let text = uri.query().unwrap_or_default();
    // The decoder below would replace invalid UTF-8, and so produce a different name.
    if percent_decode_str(text).decode_utf8().is_err() {
        return Err(Error::invalid(
            "query parameters must be percent-encoded UTF-8",
        ));
    }
    match axum::extract::Query::try_from_uri(uri) {
        Ok(axum::extract::Query(query)) => Ok(query),
        Err(rejection) => {
            let text = rejection.body_text();
            // The rest of the message names the parameter.
            let problem = text.strip_prefix("Failed to deserialize query string: ");
            Err(wrong_parameters(&in_words(&problem.unwrap_or(&text))))
        }
    }
}

/// Rejects query parameters on a route that accepts none.
pub(crate) fn refuse_query(uri: &Uri) -> Result<()> {
    match query::<Vec<(String, String)>>(uri)?.first() {
        None => Ok(()),
        Some((name, _)) => Err(Error::invalid(
            "this route takes no parameters in its URL; see /api/v2/openapi.json for \
             where to send them",
        )
        .with("parameter", name.escape_debug())),
    }
}

/// Rejects a body on a route that accepts none. `{}` and `null` are allowed, because some clients
/// always send them.
pub(crate) async fn refuse_body(request: Request, shared: &Shared) -> Result<()> {
    let body = whole_body(request, shared).await?;
    let error = || Error::invalid("this route takes no body; put its parameters in the URL");
    match serde_json::from_slice::<Option<BTreeMap<String, IgnoredAny>>>(&body) {
        _ if body.trim_ascii().is_empty() => Ok(()),
        Ok(fields) => match fields.unwrap_or_default().keys().next() {
            None => Ok(()),
            Some(name) => Err(error().with("parameter", name.escape_debug())),
        },
        Err(_) => Err(error()),
    }
}

pub(crate) fn wrong_parameters(problem: &str) -> Error {
    Error::invalid("the URL parameters are not valid for this route").with("problem", problem)
}

/// Returns whether the `Accept` header includes this content type.
pub(crate) fn accepts(headers: &HeaderMap, content_type: &str) -> bool {
    let accept = headers.get(header::ACCEPT);
    let accept = accept.and_then(|value| value.to_str().ok());
    accept.is_some_and(|accept| accept.contains(content_type))
}

/// The JSON body of a request or a response.
pub(crate) struct Json<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<()> for Json<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, (): &()) -> Result<Self, Problem> {
        let shared = &Shared::of(request.extensions()).clone();
        let bytes = json_object(request, shared).await?;
        serde_json::from_slice(&bytes)
            .map(Self)
            .map_err(|error| wrong(in_words(&error)).into())
    }
}

/// Reads a body that must be a JSON object.
pub(crate) async fn json_object(request: Request, shared: &Shared) -> Result<Bytes> {
    refuse_conditions(request.headers())?;
    refuse_query(request.uri())?;
    let bytes = whole_body(request, shared).await?;
    // Serde would accept an array, and assign its elements to the fields in order.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(wrong("the body is not a JSON object".to_owned()));
    }
    Ok(bytes)
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        // `axum::Json` writes through a buffer that is slower, and that starts too small for a stat.
        let mut text = Vec::with_capacity(1024);
        match serde_json::to_writer(&mut text, &self.0) {
            Ok(()) => {
                let mut response = Response::new(text.into());
                let json = const { HeaderValue::from_static("application/json") };
                response.headers_mut().insert(header::CONTENT_TYPE, json);
                response
            }
            Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
        }
    }
}

/// Reads a whole body into memory, within the message size limit.
pub(crate) async fn whole_body(request: Request, shared: &Shared) -> Result<Bytes> {
    let (parts, body) = request.into_parts();
    whole(&parts.headers, body, shared).await
}

/// Returns the value of `Content-Length`. The body has no size hint, because its timeout hides it.
pub(super) fn declared_length(headers: &HeaderMap) -> Option<usize> {
    headers
        .get(header::CONTENT_LENGTH)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

/// Like [`whole_body`], for a caller that keeps the request's head.
pub(crate) async fn whole(headers: &HeaderMap, body: Body, shared: &Shared) -> Result<Bytes> {
    let mut pieces = body.into_data_stream();
    let limit = shared.app.limits.message_bytes_max;
    let too_large = |bytes: usize| {
        Error::limit("the body is too large for one message; send less, or stream a file's content")
            .with("bytes", bytes)
            .with("bytes_max", limit)
    };
    let declared = declared_length(headers).unwrap_or_default();
    if declared > limit {
        return Err(too_large(declared));
    }
    let pool = &shared.common.buffers;
    let mut reserved = pool.reserve_incoming(declared as u64).await?;
    let mut whole = Vec::with_capacity(declared);
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|source| {
            Error::invalid("the request body was interrupted; send it again").because(source)
        })?;
        let bytes = whole.len() + piece.len();
        if bytes > limit {
            return Err(too_large(bytes));
        }
        if !reserved.covers(bytes as u64) {
            drop(reserved);
            reserved = pool.reserve_incoming(limit.min(4 * bytes) as u64).await?;
        }
        whole.extend_from_slice(&piece);
    }
    Ok(reserved.attach(whole.into()))
}
