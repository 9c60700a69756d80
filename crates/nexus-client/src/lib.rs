//! The Rust client of a Nexus node, over gRPC. This crate is meant for users who call a node.
//!
//! ```no_run
//! # async fn example() -> nexus_client::Result<()> {
//! use nexus_client::{At, Client, ReadOptions, WriteOptions};
//!
//! let nexus = Client::connect("http://127.0.0.1:2026", "sk-...").await?;
//! let written = nexus.write("/notes.txt", "hello".into(), WriteOptions::default()).await?;
//! let file = nexus.read("/notes.txt", ReadOptions::default()).await?;
//! assert_eq!(&file.bytes[..], b"hello");
//!
//! // As it was before.
//! let before = At::revision(nexus_client::Revision(written.revision.0 - 1));
//! assert!(nexus.stat("/notes.txt", before).await.is_err());
//! # Ok(())
//! # }
//! ```
//!
//! A [`Client`] is cheap to clone, and its clones share connections. Each operation is a method
//! of the client. Optional arguments are passed in an options struct that has sensible defaults.
//!
//! # Errors
//!
//! Every failure is the same [`nexus_kernel::Error`](Error) that the node reported. Its kind
//! classifies the failure, its message explains what to do, and its outcome states whether a change
//! may have been applied. If the response to a change was lost, the outcome is `Unknown`.
//!
//! # Cancel safety
//!
//! Dropping the future of a read cancels the call. If the future of a change is dropped, the change
//! may or may not be applied. Dropping a [`Client::write_stream`] before its body has ended changes
//! nothing.
#![deny(missing_docs)]

mod admin;
mod archive;
mod buckets;
mod call;
mod changes;
mod coalescing;
mod compare;
mod conflicts;
mod connection;
mod crossing;
mod dialing;
mod error;
mod federation;
mod feed;
mod history;
mod import;
mod inodes;
mod locks;
mod numbering;
mod older_nodes;
mod options;
mod paging;
mod reads;
mod replay;
mod retention;
mod retrying;
mod routing;
mod search;
mod shared_memory;
mod snapshots;
mod tasks;
mod trust;
mod undo;
mod uploads;
mod workspaces;

pub use archive::ExportOptions;
pub use connection::{Client, Options};
pub use crossing::LeftOut;
#[doc(hidden)]
pub use error::error_from_detail;
pub use federation::Federation;
pub use inodes::{
    DIRECTORY_PAGE_MAX, DirectoryEntry, FileLock, FileLockKind, Finish, InodeAttributes, Inodes,
    KeyPresence, LeasedDirectory, NewInode, Opened, Piece, READ_AT_BYTES_MAX, Recall,
    RelaxedChanges, WriteExtras, Written,
};
pub use nexus_api::page::Page;
pub use nexus_api::{
    AcquireOptions, At, BatchStep, BinaryDiff, Change, ChangeKind, Changed, CompactReport, Cursor,
    CursorOwner, DiffMode, DirEntry, Duplicates, Edit, EditDifference, EditMatch, Edited,
    EndedLease, FeedPosition, Fence, FileDiff, FileKind, Forced, Fork, ForkOptions, GcReport,
    GrepMatch, Identity, Key, Lease, LineageDirection, LineageEntry, LineageFile, LineagePage,
    LineageSource, LockMode, LockState, LockWaiter, LogPage, MergeChange, MergeConflict,
    MergeOptions, MergeReport, MergeStrategy, MergedWrite, MkdirOptions, MoveOptions, NewKey,
    NewReaders, NewSnapshot, NewWorkspace, OnConflict, Precondition, PrincipalKind, Rate,
    ReadableDiff, Record, Replace, RestoreOptions, RetentionLimits, RetentionPolicy, Rights,
    Snapshot, SpecialFile, Stat, Task, TaskState, Thinning, TreeChange, TreeChangeKind,
    TreeDiffPage, UndoConflict, UndoEffect, UndoKind, UndoLines, UndoMerged, UndoReport,
    UnfinishedUpload, Usage, VerifyProgress, Version, VersionAt, Workspace, WriteOptions,
};
pub use nexus_kernel::{ByteStream, Durability, Error, Kind, Outcome, Result, Revision, Timestamp};
pub use nexus_proto::OPEN_AHEAD_MAX;
#[doc(hidden)]
pub use numbering::{NUMBERING, numbering_of};
pub use options::{
    EditOptions, GlobQuery, GrepQuery, KeyUpdate, LineageQuery, ListOptions, LockQuery, LogQuery,
    NewKeyOptions, ReadOptions, RemoveOptions, SetAttributes, SnapshotQuery, SnapshotUpdate,
    TreeDiffQuery, UndoOptions, UndoWhat, WatchQuery, WatchStart,
};
pub use reads::{Content, FileBytes};
pub use trust::{Fingerprint, Trust};
