//! The one way into a zone. This crate is internal to Nexus.
//!
//! A protocol parses a message into a typed [`Request`], hands it to a [`Dispatcher`] through a [`ZoneClient`], and encodes
//! the answer. It never sees the filesystem. There are three dispatchers:
//!
//! | dispatcher | what it does with a request |
//! | --- | --- |
//! | the operation table of `nexus-app` | runs it in this process; nothing is encoded |
//! | [`Remote`] | sends it to another node over gRPC |
//! | [`Namespace`] | picks one of the others, by the paths that the request's declaration names |
#![deny(missing_docs)]

mod etags;
mod mounts;
mod namespace;
mod remote;
mod request;
pub mod requests;
mod zone_client;

use futures::future::BoxFuture;
use nexus_kernel::Result;
use nexus_service_api::Context;

pub use etags::{expected_etag, unquoted};
pub use namespace::{Namespace, SYSTEM_DIRECTORY};
pub use nexus_client::Client;
pub use remote::Remote;
pub use request::{AnyAnswer, AnyRequest, Items, Request};
pub use zone_client::ZoneClient;

/// Answers requests for one zone.
pub trait Dispatcher: Send + Sync + 'static {
    /// Returns the answer that the request's type declares. A dispatcher that only passes the request on returns the
    /// other's future, which saves an allocation.
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a>;
}

/// An answer that is still to come.
pub type Answering<'a> = BoxFuture<'a, Result<AnyAnswer>>;

/// Who sends a request.
#[derive(Clone)]
pub struct Caller {
    /// The identity from the credential, and what the request's headers say.
    pub context: Context,
    /// It applies only to operations that are declared with `retry_with_key`.
    pub idempotency: Option<Idempotency>,
}

/// The name of a change, by which it is applied once however often it is sent.
#[derive(Clone)]
pub struct Idempotency {
    /// The key that the client chose.
    pub key: String,
    /// Identifies what was asked. The same key with another request is refused.
    pub request: Vec<u8>,
}
