//! The local [`Metastore`](nexus_kernel::Metastore), stored in one redb file with a single writer.
//! This crate is meant for users who embed Nexus.
//!
//! Transactions are buffered in a memtable that is layered over the file, and a checkpoint writes
//! the memtable to the file in the background. Transactions that must be durable are queued. The
//! committer takes everything in the queue, appends it to a write-ahead log, flushes once, and
//! responds to every caller (group commit).
//! Readers merge the memtables with a redb snapshot in their own thread.
//!
//! | module | contents |
//! | --- | --- |
//! | `open` | locking, creating and opening the file |
//! | `progress` | the format check, and recovery from the write-ahead log |
//! | `wal` | the write-ahead log |
//! | `lock` | the lock file that excludes other nodes |
//! | `checked_file` | detecting corrupt pages and commits that a crash interrupted |
//! | `known_pages`, `format` | expected page checksums, and where redb stores them |
//! | `read_back` | verifying every page against its checksum |
//! | `damage` | converting redb's panics into corruption errors |
//! | `page_cache` | evicting cached pages that may differ from the disk |
//! | `recovery` | redb's repair scan after an unclean shutdown |
//! | `layout` | the tables and the encoding of a row |
//! | `queue` | the queue of requests to the committer |
//! | `committer_lock` | which thread runs the committer: its own, or a caller's |
//! | `committer` | committing in memory or in a group, and deciding when to flush |
//! | `evaluate` | evaluating guards and operations |
//! | `layers` | the state that readers see: memtables over the file |
//! | `memtable`, `ranges` | buffered changes and range deletions |
//! | `merge` | merging the layers into one ordered sequence |
//! | `reading` | point reads and scans |
//! | `snapshots` | read snapshots |
//! | `restore` | restoring another store's state into an empty file |
//! | `salvage` | reading what is left of a damaged file |
//! | `rewrite` | replacing the file with a copy that has no freed pages |
//! | `compaction` | deciding when that is worth it, and doing it while commits continue |
//! | `flush`, `batch` | checkpoints: writing memtables to the file |
//! | `barrier` | the flush barrier, which completes before each flush |
//! | `recent` | recent transaction ids, for recognising retries |
//! | `space` | keeping the disk from filling up during a flush |
//! | `driver` | the [`Metastore`](nexus_kernel::Metastore) implementation |
#![deny(missing_docs)]

mod barrier;
mod batch;
mod checked_file;
mod committer;
mod committer_lock;
mod compaction;
mod config;
mod damage;
mod driver;
mod error;
mod evaluate;
mod flush;
mod format;
mod known_pages;
mod layers;
mod layout;
mod lock;
#[cfg(target_os = "macos")]
mod macos;
mod managed;
mod memtable;
mod merge;
mod open;
#[cfg(target_os = "linux")]
mod page_cache;
mod progress;
mod queue;
mod ranges;
mod read_back;
mod reading;
mod recent;
mod recovery;
mod restore;
mod rewrite;
mod salvage;
mod snapshots;
mod sorted_changes;
mod space;
mod stats;
#[cfg(test)]
mod tests;
mod wal;
#[cfg(target_os = "linux")]
mod write_back;

#[cfg(target_os = "macos")]
use {macos as page_cache, macos as write_back};

pub use config::RedbConfig;
pub use driver::RedbMetastore;
#[doc(hidden)]
pub use salvage::Salvage;
pub use stats::RedbStats;
