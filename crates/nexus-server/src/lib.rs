//! Translates network protocols into requests. One port serves gRPC, REST under `/api/v2` (described at
//! `/api/v2/openapi.json`), JSON-RPC under `/api/nfs`, MCP under `/mcp`, health checks and metrics.
//! This crate is meant for users who embed Nexus.
//!
//! Every protocol follows the same steps: it authenticates the caller ([`auth`]), passes a typed
//! request to the zone's [dispatcher](nexus_dispatch::Dispatcher), and encodes the result. The
//! protocols only translate; the operations are implemented in `nexus-app`. One table,
//! [`error_table`], gives the code of each error kind in each protocol.
#![deny(missing_docs)]

mod auth;
mod authzen;
mod base64;
mod browsers;
mod checksums;
mod compat;
mod connection;
mod console;
mod credential;
mod cross_origin;
pub mod error_table;
mod fair_writes;
mod following;
mod front;
#[doc(hidden)]
pub mod gateway;
mod grpc;
mod handshake_timeout;
mod health;
mod in_process;
mod issuer;
mod mcp;
mod metrics;
mod oauth;
mod observe;
mod pausing;
mod protocol;
mod proxies;
mod read_barrier;
mod recheck;
mod refusal;
mod replicas;
mod repolling;
mod request_body;
mod request_class;
mod request_headers;
mod rest;
mod router;
mod rpc;
mod s3;
mod s3_request;
mod scim;
mod serve;
mod shared;
mod shared_memory;
mod skipped_documents;
mod stopwatch;
mod tickets;
mod tls;
mod upstream;

use nexus_app::audit;
use nexus_service_api::wrong_json;

pub use compat::{Relay, relay, serve_relayed};
pub use following::Reader;
#[doc(hidden)]
pub use health::MemberHealth;
pub use in_process::InProcess;
pub use nexus_app::{
    App, Backups, ConsistencyCheck, Gauges, Jobs, Limits, Runner, Sample, SampleValue, SandboxCode,
    SandboxContext, SandboxOutput, SandboxProvider, Sandboxes, ServedZones, Services, SystemFiles,
    Tls, Tracer, Watching, ZoneHost, Zones,
};
#[doc(hidden)]
pub use nexus_app::{ClusterAdmin, ClusterChange, member};
#[doc(hidden)]
pub use nexus_app::{Federation, NewRouter, keep_revocations, mechanisms};
#[doc(hidden)]
pub use nexus_app::{Replicas, site_groups};
pub use router::router;
pub use serve::{serve, serve_with};
pub use tls::Stream;

// Former names, kept for compatibility.
#[doc(hidden)]
pub use nexus_app::{ConsistencyCheck as Gate, SampleValue as Figure};

/// Not part of the API. These items are exported for the integration tests, so that the crate need
/// not be compiled again for unit tests.
#[doc(hidden)]
pub mod for_tests {
    pub use crate::auth::{deadline, named};
    pub use crate::credential::bearer;
    pub use crate::fair_writes::FairWrites;
    pub use crate::grpc::watch::{Messages, encoded};
    pub use crate::handshake_timeout::{HandshakeTimeout, PREFACE};
    pub use crate::mcp::in_time;
    pub use crate::mcp::surrogates::replaced;
    pub use crate::repolling::repolling;
    pub use crate::rest::conditions::{if_match, not_modified, precondition, range_applies};
    pub use crate::rest::events::parse_wait;
    pub use crate::rest::ndjson::ndjson;
    pub use crate::rest::range::{Wanted, wanted};
}
