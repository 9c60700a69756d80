//! The composition root: configuration, drivers, filesystem, services and doors, put
//! together into a node.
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

mod backups;
mod certificate;
mod cluster;
mod config;
mod data_folder;
mod database;
mod doors;
mod drivers;
mod import;
mod node;
mod offline;
mod open_zone;
mod probe;
mod programs;
mod restore;
mod sandboxes;
mod system_files;
mod traces;
mod unfinished_restore;
mod zone_places;
mod zones;

pub use cluster::ClusterCommand;
pub use config::{
    Config, ContentConfig, HandleConfig, KeySource, LogConfig, LogFormat, MemberConfig,
    MemoryConfig, MountConfig, ProviderConfig, RawConfig, SandboxConfig, Sources, StoreConfig,
    StoreUri, TlsConfig,
};
pub use data_folder::DataFolder;
pub use import::ImportConfig;
pub use node::{MountedZone, Node, RunningNode};
pub use probe::{Probe, Probed};
pub use restore::{RestoreConfig, Restored};
pub use traces::{SpanLayer, Traces};
