//! An object store that keeps blobs in a remote bucket, with a local cache. This crate is meant for
//! users who embed Nexus.
//!
//! [`TieredStore`] is built on two other object stores, the local cache (`near` in the API) and the
//! remote store (`far`), and on a metastore that holds the index of blob locations. A blob is first
//! written to the local cache. Many blobs are then uploaded together as one object, called a pack.
//! A read is served from the local cache if possible. Otherwise the blob is read from its pack and
//! added to the cache, which has a size limit.
//!
//! | file | contents |
//! | --- | --- |
//! | `driver.rs` | [`TieredStore`], which implements `ObjectStore` |
//! | `writing.rs`, `reading.rs` | puts, deletes and reads |
//! | `opening.rs` | recovery of the packs, the backlog and the cache at start |
//! | `owner.rs`, `fencing.rs` | ownership of the remote store, and its checks while the store is open |
//! | `backlog.rs` | the blobs that are waiting for upload |
//! | `uploads.rs` | the task that uploads the backlog in packs |
//! | `pack.rs` | the format of a pack |
//! | `index.rs` | the index of which pack holds each blob |
//! | `local_cache.rs` | names in the local cache, and eviction |
//! | `scrubbing.rs` | replacement of every pack that still holds a deleted blob |
//! | `sweeper.rs` | deletion of unused packs, and repacking of mostly unused ones |
//!
//! [`MovingStore`] (`moving.rs`) is independent of the rest. It presents two stores as one while
//! the blobs of the old store are moved to the new store. `shared.rs`, which is internal to Nexus,
//! is independent too. It keeps the blobs of a cluster or a database in a bucket. `disk_cache.rs`,
//! also internal, is a read cache above any store.
//!
//! **Crash recovery.** No put is acknowledged on the basis of a pack until the pack is durably in
//! the index. A pack that is missing from the index therefore holds no data that is needed, even if
//! the bucket completes its upload much later, and the next start discards it. Blobs that were
//! waiting for upload are found in the local cache and queued again. Each pack has its own table of
//! contents, from which a node without an index can rebuild one.
#![deny(missing_docs)]

mod backlog;
mod config;
mod disk_cache;
mod driver;
mod error;
mod fencing;
mod index;
mod local_cache;
mod managed;
mod moving;
mod opening;
mod owner;
mod pack;
mod reading;
mod scrubbing;
mod shared;
mod sweeper;
mod uploads;
mod writing;

pub use config::{Acknowledge, TieredConfig};
#[doc(hidden)]
pub use disk_cache::{DiskCache, DiskCacheConfig};
pub use driver::{TieredStats, TieredStore};
pub use moving::{Moved, MovingStore};
#[doc(hidden)]
pub use shared::{HasZone, RecoveryWindow, SharedBucket, SharedConfig};

#[cfg(test)]
mod tests;
