//! Incremental backups of all zones to a folder or a bucket. `docs/operations/backup.md` describes
//! the layout. This crate is internal to Nexus.
//!
//! A backup splits the [archive](nexus_archive) of each zone into chunks of metadata rows and
//! individual blobs, and stores each under its hash. A manifest lists the chunks. The manifest is
//! written last, so an interrupted backup never appears as a backup. A restore reassembles the
//! archive.
//!
//! | module | contents |
//! | --- | --- |
//! | `storage`, `folder`, `bucket` | object storage at the destination, and locking |
//! | `encrypted_folder` | a folder with the encryption that buckets have |
//! | `names` | object keys |
//! | `manifest`, `chunks` | the formats of manifests and chunks |
//! | `repository` | listing, finding and pruning backups |
//! | `input` | reading an archive from a stream |
//! | `writing` | creating a backup |
//! | `reading` | reassembling a zone's archive from a backup |
//! | `salvage` | reading single rows and blobs for a repair |
#![deny(missing_docs)]

mod bucket;
mod chunks;
mod encrypted_folder;
mod folder;
mod input;
mod manifest;
mod names;
#[doc(hidden)]
#[cfg_attr(unix, path = "os/unix.rs")]
#[cfg_attr(windows, path = "os/windows.rs")]
pub mod os;
mod reading;
mod repository;
mod salvage;
mod storage;
#[cfg(test)]
mod tests;
mod writing;

pub use encrypted_folder::split_encryption;
pub use input::{input, of_stream};
pub use manifest::{Manifest, SourceZone, ZoneBackup};
pub use names::DATA;
pub use reading::{Contents, Lost};
pub use repository::{Repository, check_is_local, is_url};
pub use writing::Source;

/// Precedes a destination in the record of a check. A later backup reuses damaged data, so it does
/// not clear that record.
pub const CHECK_OF: &str = "the check of ";
