//! An [`ObjectStore`](nexus_kernel::ObjectStore) in a folder on the local disk. This crate is meant
//! for users who embed Nexus.
//!
//! Every blob is eventually stored as one immutable file. A small blob is first appended to a
//! write-ahead log, where one write and one flush make the blobs of all waiting callers durable and
//! readable; a later checkpoint writes its file. A large blob is written once, to its own file, and
//! the log records only a reference to it. Blobs with relaxed durability are flushed together, when
//! a caller requests a flush, a limit is reached or the store is idle. Settings, metrics and the
//! folder on disk call the write-ahead log the `journal`.
#![deny(missing_docs)]

mod backlog;
mod body;
mod checkpoint;
mod config;
mod core;
mod deletes;
mod disk;
mod driver;
mod error;
mod layout;
mod listing;
mod lookup;
mod managed;
#[cfg_attr(target_os = "linux", path = "os/linux.rs")]
#[cfg_attr(target_os = "macos", path = "os/macos.rs")]
mod os;
mod overlay;
mod queue;
mod record;
mod recovery;
mod relaxed;
mod reserve;
mod salvage;
mod segments;
mod staging;
mod stats;
#[cfg(test)]
mod tests;
mod wal;

pub use config::LocalConfig;
#[cfg(any(test, feature = "simulated-disk"))]
pub use disk::sim::{DiskFault, Power, SimDisk};
pub use driver::LocalObjectStore;
#[doc(hidden)]
pub use salvage::salvage;
pub use stats::LocalStats;

#[cfg(any(test, feature = "simulated-disk"))]
#[doc(hidden)]
pub use disk::sim::DiskFault as Trouble;
