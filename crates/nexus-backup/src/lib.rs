//! Incremental backups of all zones, in a folder or a bucket. `docs/operations/backup.md` describes the layout.
//! This crate is internal to Nexus.
//!
//! A backup takes the [archive](nexus_archive) of each zone apart, and stores its rows in chunks and its blobs one by
//! one, each under its hash. A manifest names the chunks. It is written last, so an interrupted backup is none. A
//! restore puts the archive together again.
//!
//! | file | holds |
//! | --- | --- |
//! | `storage`, `folder`, `bucket` | where the objects are, and the lock |
//! | `names` | what they are called |
//! | `manifest`, `chunks` | what is in them |
//! | `repository` | finding and removing backups |
//! | `input` | an archive that arrives as a stream |
//! | `writing` | making a backup |
//! | `reading` | the archive of a zone in a backup |
#![deny(missing_docs)]

mod bucket;
mod chunks;
mod folder;
mod input;
mod manifest;
mod names;
mod reading;
mod repository;
mod storage;
#[cfg(test)]
mod tests;
mod writing;

pub use input::{input, of_stream};
pub use manifest::{Manifest, SourceZone, ZoneBackup};
pub use reading::{Contents, Lost};
pub use repository::{Repository, check_is_local, is_url};
pub use writing::Source;
