//! The interface between the server and the S3 gateway, which lets a node be built without the gateway.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use nexus_api::S3Hosts;
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_service_api::{Context, RETRY_AFTER_MS};

use crate::ZoneClient;

/// The body of an S3 request or response.
pub type Body = UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

/// Serves one S3 request.
pub type S3Gateway = fn(Arc<dyn S3Call>, Request<Body>) -> BoxFuture<'static, Response<Body>>;

/// What the server provides to the gateway during one request.
#[async_trait]
pub trait S3Call: Send + Sync + 'static {
    /// Returns the node's time.
    fn now(&self) -> Timestamp;

    /// Returns the secret of a valid access key id.
    fn secret(&self, access_key: &str) -> Result<String>;

    /// Applies the rate limits, and returns a client that acts as the credential's key. Call it only
    /// after the signature has been verified.
    async fn admit(&self, access_key: &str) -> Result<ZoneClient>;

    /// Returns a client for the gateway's own requests, whose refusals are not those of the request.
    fn unaudited(&self, context: Context) -> ZoneClient;

    /// Returns the setting `public_url`.
    fn public_url(&self) -> Option<&str>;

    /// Returns the hosts that the request's credential remembers. A form names its credential too late
    /// for this.
    fn credential_hosts(&self) -> Option<S3Hosts>;

    /// Reserves memory for a body that is held whole, until the request ends.
    async fn reserve(&self, bytes: u64) -> Result<()>;

    /// Logs an error, and adds it to the audit trail if it denies access.
    fn report(&self, error: &Error);
}

/// Returns the S3 code and the status for the kind of an error.
#[must_use]
pub fn error_code(error: &Error) -> (&'static str, StatusCode) {
    match error.kind() {
        Kind::NotFound => ("NoSuchKey", StatusCode::NOT_FOUND),
        Kind::AlreadyExists | Kind::WrongType => ("ObjectNameConflict", StatusCode::CONFLICT),
        Kind::NotEmpty => ("BucketNotEmpty", StatusCode::CONFLICT),
        Kind::InvalidArgument => ("InvalidArgument", StatusCode::BAD_REQUEST),
        Kind::Unauthenticated | Kind::PermissionDenied => ("AccessDenied", StatusCode::FORBIDDEN),
        Kind::Conflict => ("OperationAborted", StatusCode::CONFLICT),
        Kind::LimitExceeded if error.fact(RETRY_AFTER_MS).is_some() => {
            ("SlowDown", StatusCode::SERVICE_UNAVAILABLE)
        }
        Kind::LimitExceeded => ("QuotaExceeded", StatusCode::FORBIDDEN),
        Kind::Unsupported => ("NotImplemented", StatusCode::NOT_IMPLEMENTED),
        Kind::Unavailable => ("ServiceUnavailable", StatusCode::SERVICE_UNAVAILABLE),
        Kind::Corrupt => ("InternalError", StatusCode::INTERNAL_SERVER_ERROR),
    }
}
