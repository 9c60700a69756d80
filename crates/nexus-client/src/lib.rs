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
//! A [`Client`] is cheap to clone, and its calls share one connection. Every call is a method
//! of it; what a call takes besides its subject is an options struct with sensible defaults.
//!
//! # Errors
//!
//! Every failure is a [`nexus_kernel::Error`](Error), the same that the node had: its kind
//! says what went wrong, its message what to do, its outcome whether a change may have
//! happened. A change whose answer was lost on the way has the outcome `Unknown`.
//!
//! # Cancel safety
//!
//! Dropping the future of a read ends the call. Dropping that of a change may leave it
//! applied or not; a dropped [`Client::write_stream`] whose body had not ended changes nothing.
#![deny(missing_docs)]

mod admin;
mod archive;
mod call;
mod changes;
mod compare;
mod connection;
mod dialing;
mod error;
mod feed;
mod history;
mod import;
mod inodes;
mod locks;
mod options;
mod paging;
mod reads;
mod replay;
mod retention;
mod retrying;
mod search;
mod snapshots;
mod trust;
mod undo;
mod workspaces;

pub use archive::ExportOptions;
pub use connection::{Client, Options};
pub use inodes::{
    DIRECTORY_PAGE_MAX, DirectoryEntry, FileLock, FileLockKind, Finish, InodeAttributes, Inodes,
    KeyPresence, NewInode, Opened, Piece, READ_AT_BYTES_MAX, Written,
};
pub use nexus_api::page::Page;
pub use nexus_api::{
    AcquireOptions, At, BatchStep, BinaryDiff, Change, ChangeKind, Changed, CompactReport, Cursor,
    CursorOwner, DiffMode, DirEntry, Duplicates, Edit, EditDifference, EditMatch, Edited,
    EndedLease, FeedPosition, Fence, FileDiff, FileKind, Forced, Fork, ForkOptions, GcReport,
    GrepMatch, Identity, Key, Lease, LineageDirection, LineageEntry, LineageFile, LineagePage,
    LineageSource, LockMode, LockState, LockWaiter, LogPage, MergeChange, MergeConflict,
    MergeOptions, MergeReport, MergeStrategy, MergedWrite, MkdirOptions, MoveOptions, NewKey,
    NewSnapshot, NewWorkspace, OnConflict, Precondition, PrincipalKind, Rate, Record, Replace,
    RestoreOptions, RetentionLimits, RetentionPolicy, Rights, Snapshot, Stat, TreeChange,
    TreeChangeKind, TreeDiffPage, UndoConflict, UndoEffect, UndoKind, UndoLines, UndoMerged,
    UndoReport, Usage, VerifyProgress, Version, VersionAt, Workspace, WriteOptions,
};
pub use nexus_kernel::{ByteStream, Durability, Error, Kind, Outcome, Result, Revision, Timestamp};
pub use options::{
    EditOptions, GlobQuery, GrepQuery, KeyUpdate, LineageQuery, ListOptions, LockQuery, LogQuery,
    NewKeyOptions, ReadOptions, RemoveOptions, SetAttributes, SnapshotQuery, SnapshotUpdate,
    TreeDiffQuery, UndoOptions, UndoWhat, WatchQuery, WatchStart,
};
pub use reads::{Content, FileBytes};
pub use trust::{Fingerprint, Trust};
