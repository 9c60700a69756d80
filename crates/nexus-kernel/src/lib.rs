//! The storage interfaces that the rest of Nexus is built on. This crate is meant for users who
//! embed Nexus or write a driver.
//!
//! The crate defines three traits, the value types in their signatures, and one [`Error`] type. It
//! does no I/O, starts no threads and has no wire format. A driver implements one of the traits,
//! and the filesystem (`nexus-fs`) works with any implementation.
//!
//! * [`Metastore`]: an ordered key-value store with revisions and conditional atomic batches.
//! * [`ObjectStore`]: a store of blobs by key, with streaming reads and writes.
//! * [`VfsRouter`]: a table that maps path prefixes to targets.
//!
//! The documentation of each trait is its contract. `nexus-testkit` has a test suite for each
//! trait, with one named test for each clause.
#![deny(missing_docs)]

mod error;
mod limits;
mod metastore;
mod object_store;
mod observer;
mod router;
mod snapshot;
mod types;

pub use error::{Error, Kind, Outcome, Result};
pub use metastore::{
    Commit, Durability, Entry, FlushBarrier, Freshness, Guard, KeyRange, Limits, Metastore, Op,
    Page, STAMP_LEN, Scan, ScanDirection, Txn, TxnId, Value,
};
pub use object_store::{
    Blob, ByteStream, Capabilities, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutMode,
    PutOptions, PutOutcome,
};
pub use observer::{AfterCommit, CommitObserver};
pub use router::{Mount, Routed, VfsRouter};
pub use snapshot::{MetastoreSnapshot, RESTORE_NOTE_BYTES_MAX, RestoreStep, Restoring};
pub use types::{Revision, Timestamp};
