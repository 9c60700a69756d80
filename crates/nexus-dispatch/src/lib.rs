//! Typed requests and the dispatchers that deliver them to a zone. Every protocol reaches a zone
//! through this crate. This crate is internal to Nexus.
//!
//! A protocol parses a message into a typed [`Request`], passes it to a [`Dispatcher`] through a
//! [`ZoneClient`], and encodes the response. The protocol never accesses the filesystem directly.
//! There are three dispatchers:
//!
//! | dispatcher | what it does with a request |
//! | --- | --- |
//! | the operation table of `nexus-app` | runs it in this process; nothing is encoded |
//! | [`Remote`] | sends it to another node over gRPC |
//! | [`Namespace`] | picks one of the others, by the paths that the request's declaration names |
#![deny(missing_docs)]

pub mod crossing;
mod etags;
mod mounts;
mod namespace;
mod notes;
mod remote;
mod request;
pub mod requests;
pub mod s3_gateway;
mod zone_client;

use futures::future::BoxFuture;
use nexus_kernel::Result;
use nexus_service_api::Context;

pub use etags::{expected_etag, unquoted};
pub use namespace::{Namespace, SYSTEM_DIRECTORY};
pub use nexus_client::{Client, LeftOut};
pub use notes::{Notes, SkippedDocuments};
pub use remote::Remote;
pub use request::{AnyAnswer, AnyRequest, Items, Request};
pub use zone_client::ZoneClient;

/// Serves the requests for one zone.
pub trait Dispatcher: Send + Sync + 'static {
    /// Serves a request, and returns the response type that the request declares. A dispatcher that
    /// only delegates returns the inner dispatcher's future, which saves an allocation.
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a>;
}

/// A future that resolves to a type-erased response.
pub type Answering<'a> = BoxFuture<'a, Result<AnyAnswer>>;

/// The sender of a request.
#[derive(Clone)]
pub struct Caller {
    /// The caller's authenticated identity, and the values of the request's headers.
    pub context: Context,
    /// The idempotency key of the request. It applies only to operations that are declared with
    /// `retry_with_key`.
    pub idempotency: Option<Idempotency>,
    /// The inode numbers of the mount points that the request is to pass through, outermost first.
    /// Its paths are relative to the last mounted directory.
    pub via: Vec<u64>,
}

impl Caller {
    /// Creates the sender of a request that has no idempotency key and names no mount.
    #[must_use]
    pub const fn new(context: Context) -> Self {
        Self {
            context,
            idempotency: None,
            via: Vec::new(),
        }
    }
}

/// The header in which a site forwards [`Idempotency::request`], in URL-safe base64 without padding. A
/// retry is then recognised whether or not it is forwarded.
#[doc(hidden)]
pub const ORIGINAL_REQUEST_HEADER: &str = "x-nexus-original-request";

/// An idempotency key, which ensures that a change is applied once however often it is sent.
#[derive(Clone)]
pub struct Idempotency {
    /// The key that the client chose.
    pub key: String,
    /// Bytes that identify the request. Reusing the key for a different request is an error.
    pub request: Vec<u8>,
}
