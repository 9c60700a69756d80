//! The interface between the server and the S3 gateway, which lets a node be built without the gateway.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use nexus_kernel::{Error, Result, Timestamp};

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

    /// Returns a client with all rights, for reading the CORS rules of a bucket.
    fn system(&self) -> ZoneClient;

    /// Reserves memory for a body that is held whole, until the request ends.
    async fn reserve(&self, bytes: u64) -> Result<()>;

    /// Logs an error, and adds it to the audit trail if it denies access.
    fn report(&self, error: &Error);
}
