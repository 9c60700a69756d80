//! A Model Context Protocol (MCP) server that offers the files of a zone to AI agents as tools.
//! This crate is internal to Nexus.
//!
//! The tools are few, and take the same arguments as the file tools that agents already know. One
//! table in [`tools`] drives both `tools/list` and `tools/call`. The caller is identified by a
//! [`Context`](nexus_service_api::Context), which the embedding HTTP server must add to each
//! request's extensions. The tools reach the zone only through its dispatcher, so the zone may be
//! on another node.
//!
//! The `write` tool replaces a file only if the caller has read it; see [`read_history`].
#![deny(missing_docs)]

use std::sync::Arc;
use std::time::Duration;

use rmcp::transport::streamable_http_server::session::local::{LocalSessionManager, SessionConfig};
use rmcp::transport::streamable_http_server::{StreamableHttpServerConfig, StreamableHttpService};
use tokio_util::sync::CancellationToken;

mod answer;
mod conversations;
mod endpoint;
mod fair_map;
mod files;
mod filesystem;
mod guard;
mod handler;
mod line_endings;
mod lookalike;
mod memory;
mod operations;
mod paths;
mod profile;
mod prompts;
mod proposal;
mod read_history;
mod resources;
mod rewrite;
mod schema;
mod skills;
mod text_file;
mod tools;
mod watching;
mod workflows;

pub use endpoint::Endpoint;
pub use handler::Handler;
pub use nexus_api::WorkflowTool;
pub use operations::{Offered, Operations};
pub use profile::Profile;

/// The maximum number of open MCP connections. Protocol versions from 2026-07-28 on are stateless
/// and do not use any.
pub const SESSIONS_MAX: usize = 1_000;
/// An MCP connection is closed after this long without a request. The time allows for a person's
/// long pauses.
pub const SESSION_IDLE_MAX: Duration = Duration::from_secs(4 * 60 * 60);

/// An HTTP service that handles MCP requests. Each request must have a
/// [`Context`](nexus_service_api::Context) among its extensions.
pub type Service = StreamableHttpService<Handler, LocalSessionManager>;

/// Creates the table of MCP connections.
#[must_use]
pub fn session_manager() -> Arc<LocalSessionManager> {
    let mut sessions = SessionConfig::default();
    sessions.keep_alive = Some(SESSION_IDLE_MAX);
    let mut manager = LocalSessionManager::default();
    manager.session_config = sessions;
    Arc::new(manager)
}

/// Returns the configuration of the MCP HTTP transport.
#[must_use]
pub fn config(closing: CancellationToken) -> StreamableHttpServerConfig {
    // The `Host` header is not checked, because a node may have any name and every request needs a
    // key. Requests from web pages on other hosts are refused even with a key.
    StreamableHttpServerConfig::default()
        .disable_allowed_hosts()
        .with_allowed_origins(["http://localhost:*", "http://127.0.0.1:*", "http://[::1]:*"])
        .with_json_response(true)
        // The embedding server has already read the body and applied its own size limit.
        .with_max_request_body_bytes(usize::MAX)
        .with_cancellation_token(closing)
}
