//! Serves a [`Zone`] of this process over the Model Context Protocol, without a node. This crate is meant
//! for users who embed Nexus. It only joins the protocol, `nexus-mcp-engine`, to the zone's handlers.
//!
//! The embedding HTTP server must add the caller's `Context` to each request's extensions.
#![deny(missing_docs)]

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use http_body_util::combinators::BoxBody;
use nexus_app::Local;
use nexus_dispatch::Dispatcher;
use nexus_fs::Zone;
use nexus_mcp_engine::{Endpoint as Inner, session_manager};
pub use nexus_mcp_engine::{
    Handler, Offered, Operations, Profile, SESSION_IDLE_MAX, SESSIONS_MAX, Service, WorkflowTool,
    config,
};
use tokio_util::sync::CancellationToken;

// The names under which these items were first released.
#[doc(hidden)]
pub use self::{Handler as Door, handler_factory as doors};

/// Creates a service that serves a zone with the tools of `profile` until `closing` is cancelled.
/// Above [`SESSIONS_MAX`] it refuses new MCP connections, whereas an [`Endpoint`] evicts old ones.
#[must_use]
pub fn service(
    zone: Zone,
    profile: Profile,
    operations: Option<Arc<dyn Operations>>,
    closing: CancellationToken,
) -> Service {
    let factory = handler_factory(zone, profile, operations);
    Service::new(factory, session_manager(), config(closing))
}

/// Returns a factory that creates a [`Handler`] for each MCP connection, up to [`SESSIONS_MAX`] at
/// a time.
pub fn handler_factory(
    zone: Zone,
    profile: Profile,
    operations: Option<Arc<dyn Operations>>,
) -> impl Fn() -> io::Result<Handler> + Clone {
    let dispatcher = Arc::new(Local::of_files(zone));
    Handler::factory(dispatcher, profile, operations, SESSIONS_MAX)
}

/// An MCP endpoint that, unlike [`service`], never refuses a new MCP connection, but evicts an old one.
#[derive(Clone)]
pub struct Endpoint(Inner);

impl Endpoint {
    /// Creates an endpoint that serves a zone with the tools of `profile` until `closing` is
    /// cancelled.
    #[must_use]
    pub fn new(
        zone: Zone,
        profile: Profile,
        operations: Option<Arc<dyn Operations>>,
        closing: CancellationToken,
    ) -> Self {
        let dispatcher = Arc::new(Local::of_files(zone));
        Self::with_dispatcher(dispatcher, profile, operations, closing)
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_dispatcher(
        dispatcher: Arc<dyn Dispatcher>,
        profile: Profile,
        more: Option<Arc<dyn Operations>>,
        closing: CancellationToken,
    ) -> Self {
        Self(Inner::with_dispatcher(dispatcher, profile, more, closing))
    }

    /// Handles an HTTP request.
    pub async fn handle(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Response<BoxBody<Bytes, Infallible>> {
        self.0.handle(request).await
    }
}
