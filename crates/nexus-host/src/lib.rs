//! Opens, closes, backs up and restores the zones of a node, on any [`Backend`]. This crate is internal
//! to Nexus.
//!
//! The crate depends on no specific driver and reads no settings. `nexus-node` passes both in, as
//! an [`Environment`] with its [`Storage`].
#![deny(missing_docs)]

mod attached_stores;
mod backend;
mod backups;
mod cluster;
mod connections;
mod credentials;
mod derived_storage;
mod environment;
mod health;
mod import;
mod metrics;
mod open_node;
mod open_zone;
mod repair;
mod restore;
mod shared_records;
mod storage;
mod zones;

pub use attached_stores::{Access, Opener};
pub use backend::{Backend, Capabilities, OpenStores, for_the_leader};
pub use backups::{BackupSettings, OwnBucket};
pub use cluster::{Cluster, Member, Term};
pub use connections::Connections;
pub use environment::{CACHE_SHARE, Environment};
pub use import::ArchiveFile;
pub use open_node::OpenNode;
pub use repair::{Repair, backups_for_repair};
pub use restore::{Restore, check_backup, list_backups};
pub use shared_records::SharedRecords;
pub use storage::{Drivers, Storage};
