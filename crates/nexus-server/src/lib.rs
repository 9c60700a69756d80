//! The front doors of a node, on one port: gRPC, REST under `/api/v2` (described at
//! `/api/v2/openapi.json`), JSON-RPC under `/api/nfs`, health and metrics.
//!
//! Every door does the same: it takes who asks from the credential ([`auth`]), opens a session
//! of the filesystem for that caller, calls it, and says what came of it in its own protocol.
//! None has logic of its own, and one table ([`error_table`]) says what an error is called where.
#![deny(missing_docs)]

mod app;
mod asked;
mod audit;
mod auth;
mod authzen;
mod backups;
mod base64;
mod browsers;
mod checksums;
mod credential;
mod cross_origin;
mod door;
pub mod error_table;
mod following;
mod front;
mod gate;
mod grpc;
mod handles;
mod health;
mod jobs;
mod mcp;
mod metrics;
mod observe;
mod once;
mod operations;
mod paging;
mod prompt;
mod refusal;
mod relay;
mod request_headers;
mod rest;
mod router;
mod rpc;
mod sandboxes;
mod serve;
mod system_files;
mod tickets;
mod tls;
mod watching;
mod zones;

use nexus_service_api::wrong_json;

pub use app::{App, Limits, Services};
pub use backups::{Backups, ServedZones};
pub use following::Reader;
pub use gate::Gate;
pub use jobs::Jobs;
pub use metrics::{Figure, Gauges, Sample};
pub use relay::{Relay, relay};
pub use router::router;
pub use sandboxes::{Runner, Sandboxes};
pub use serve::{serve, serve_relayed, serve_with};
pub use system_files::SystemFiles;
pub use tls::{Stream, Tls};
pub use watching::{Tracer, Watching};
pub use zones::{ZoneHost, Zones};
