//! The door for agents' programs: the files of a zone as tools of the Model Context Protocol.
//! This crate is meant for users who embed Nexus.
//!
//! There are few tools, and they take what an agent's own file tools take. Each is a row of the table in
//! [`tools`]; `tools/list` and `tools/call` both go by it. Who calls is told by the request's
//! [`Context`](nexus_service_api::Context), which the server in front puts among its extensions. The tools reach the zone
//! only through its dispatcher, so the zone may be on another node.
//!
//! A whole file is written only over what the caller has read: see [`seen`].
#![deny(missing_docs)]

use std::io;
use std::sync::Arc;
use std::time::Duration;

use nexus_app::Local;
use nexus_fs::Zone;
use rmcp::transport::streamable_http_server::session::local::{LocalSessionManager, SessionConfig};
use rmcp::transport::streamable_http_server::{StreamableHttpServerConfig, StreamableHttpService};
use tokio_util::sync::CancellationToken;

mod answer;
mod conversations;
mod door;
mod endpoint;
mod files;
mod filesystem;
mod guard;
mod line_ends;
mod lookalike;
mod memory;
mod operations;
mod place;
mod profile;
mod prompts;
mod resources;
mod rewrite;
mod schema;
mod seen;
mod shares;
mod skills;
mod text_file;
mod tools;
mod watching;
mod workflows;

pub use door::Door;
pub use endpoint::Endpoint;
pub use nexus_api::WorkflowTool;
pub use operations::{Offered, Operations};
pub use profile::Profile;

/// Most sessions at a time; versions of the protocol from 2026-07-28 on have none.
pub const SESSIONS_MAX: usize = 1_000;
/// A session without a request for so long is forgotten: longer than a person thinks.
pub const SESSION_IDLE_MAX: Duration = Duration::from_secs(4 * 60 * 60);

/// Answers HTTP requests that have a [`Context`](nexus_service_api::Context).
pub type Service = StreamableHttpService<Door, LocalSessionManager>;

/// Serves a zone with these tools until `closing`. It refuses sessions beyond [`SESSIONS_MAX`], where an
/// [`Endpoint`] evicts old ones.
#[must_use]
pub fn service(
    zone: Zone,
    profile: Profile,
    operations: Option<Arc<dyn Operations>>,
    closing: CancellationToken,
) -> Service {
    let doors = doors(zone, profile, operations);
    Service::new(doors, session_manager(), config(closing))
}

fn session_manager() -> Arc<LocalSessionManager> {
    let mut sessions = SessionConfig::default();
    sessions.keep_alive = Some(SESSION_IDLE_MAX);
    let mut manager = LocalSessionManager::default();
    manager.session_config = sessions;
    Arc::new(manager)
}

/// Opens a [`Door`] for each session, up to [`SESSIONS_MAX`].
pub fn doors(
    zone: Zone,
    profile: Profile,
    operations: Option<Arc<dyn Operations>>,
) -> impl Fn() -> io::Result<Door> + Clone {
    let dispatcher = Arc::new(Local::of_files(zone));
    Door::opener(dispatcher, profile, operations, SESSIONS_MAX)
}

/// How the protocol is served.
#[must_use]
pub fn config(closing: CancellationToken) -> StreamableHttpServerConfig {
    // A node may have any name, and who has no key is refused whatever name he calls it by. Pages of other
    // machines are refused with a key, too.
    StreamableHttpServerConfig::default()
        .disable_allowed_hosts()
        .with_allowed_origins(["http://localhost:*", "http://127.0.0.1:*", "http://[::1]:*"])
        .with_json_response(true)
        // Who serves this has read the body, within its own limits.
        .with_max_request_body_bytes(usize::MAX)
        .with_cancellation_token(closing)
}
