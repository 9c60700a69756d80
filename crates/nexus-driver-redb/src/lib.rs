//! The local [`Metastore`](nexus_kernel::Metastore): one redb file, one committer.
//! This crate is meant for users who embed Nexus.
//!
//! Relaxed transactions gather in a memtable over the file. What must be durable queues; the
//! committer takes everything that waits, and writes it and the memtable in one redb
//! transaction, flushes once, and answers everyone (group commit). Readers merge the memtables
//! with a redb snapshot where they stand, without a thread hop.
//!
//! | file | holds |
//! | --- | --- |
//! | `open` | where the file comes from: locks, first creation, format |
//! | `lock` | keeps other nodes out |
//! | `checked_file` | finds damage in what is read, and commits that a crash cut short |
//! | `known_pages`, `format` | what pages must hold, and where redb's files say it |
//! | `read_back` | compares all pages with their checksums |
//! | `damage` | files that are no longer what was written |
//! | `page_cache` | what the kernel shows of a file and its disk may not hold |
//! | `recovery` | the walk through a file that was not closed |
//! | `layout` | tables and how a row is written |
//! | `queue` | who waits to be committed |
//! | `committer_lock` | who drives the committer: its thread, or a caller |
//! | `committer` | what each transaction comes to, in memory or in a group; when to flush |
//! | `evaluate` | guards and operations over the layers |
//! | `layers` | memtables over a state of the file; what readers see |
//! | `memtable`, `ranges` | changes in memory, and the ranges they remove |
//! | `merge` | layers as one ordered sequence |
//! | `reading` | what callers read of the layers |
//! | `snapshots` | states that stay while somebody reads them |
//! | `restore` | an empty file on its way to the state of another store |
//! | `rewrite` | a copy of the file without freed pages, which replaces it |
//! | `flush`, `batch` | memtables on their way into the file |
//! | `barrier` | what becomes durable before that |
//! | `recent` | transaction ids for retries |
//! | `space` | keeps the disk from running full in the middle of a flush |
//! | `driver` | the [`Metastore`](nexus_kernel::Metastore) itself |
#![deny(missing_docs)]

mod barrier;
mod batch;
mod checked_file;
mod committer;
mod committer_lock;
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
mod managed;
mod memtable;
mod merge;
mod open;
mod page_cache;
mod queue;
mod ranges;
mod read_back;
mod reading;
mod recent;
mod recovery;
mod restore;
mod rewrite;
mod snapshots;
mod space;
mod stats;
#[cfg(test)]
mod tests;

pub use config::RedbConfig;
pub use driver::RedbMetastore;
pub use stats::RedbStats;
