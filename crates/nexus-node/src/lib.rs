//! Assembles a Nexus node from its configuration, drivers, filesystem, services and front ends.
//! This crate is meant for users who embed Nexus.
//!
//! ```no_run
//! # async fn run() -> nexus_kernel::Result<()> {
//! use nexus_node::{Config, Node};
//!
//! let config = Config::with([("data", "/srv/nexus"), ("listen", "127.0.0.1:0")])?;
//! let node = Node::start(config).await?;
//! println!("http://{}", node.address());
//! node.shutdown().await
//! # }
//! ```
#![deny(missing_docs)]

mod cluster;
mod drivers;
mod environment;
mod frontends;
mod node;
mod offline;
mod parser;
mod probe;
mod program;
mod sandboxes;
mod system_files;
mod tls;
mod traces;

pub use cluster::ClusterCommand;
pub use nexus_config::registry::{Location, Registry};
pub use nexus_config::{
    Config, ContentConfig, HandleConfig, KeySource, MemberConfig, MemoryConfig, MountConfig,
    ProviderConfig, RawConfig, SandboxConfig, Sources, StoreConfig, TlsConfig,
};
pub use nexus_host::{Access, Opener};
pub use nexus_platform::data_folder::DataFolder;
pub use nexus_platform::logging::{LogConfig, LogFormat, SpanLayer};
pub use nexus_store_api::opened::Opened;
pub use nexus_store_api::probe::Probed;
pub use nexus_store_api::store_uri::StoreUri;
pub use node::{MountedZone, Node, RunningNode};
pub use offline::{ImportConfig, RestoreConfig, Restored};
pub use parser::become_parser;
pub use probe::Probe;
pub use program::run_program_with;
pub use traces::Traces;
#[doc(hidden)]
pub use {
    nexus_config::paths,
    program::{command_line, run_program, run_program_with_version, setting_flags},
};
