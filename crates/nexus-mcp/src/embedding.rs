//! Serves a [`Zone`] of this process without a server. Only these functions need the handlers.

use std::io;
use std::sync::Arc;

use nexus_app::Local;
use nexus_fs::Zone;
use tokio_util::sync::CancellationToken;

use crate::{
    Endpoint, Handler, Operations, Profile, SESSIONS_MAX, Service, config, session_manager,
};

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
}
