//! The Nexus filesystem: the one implementation of its semantics, built on the storage traits of
//! `nexus-kernel`. This crate is meant for users who embed Nexus.
//!
//! A [`Zone`] is an independent tree, stored in a metastore and an object store. A [`Session`] is
//! one caller's handle on a zone. Every operation is a method of `Session`, and checks with the
//! zone's [`Authorizer`](nexus_service_api::Authorizer) first.
//!
//! The features are grouped by subject, such as `files` and `history`. Each is one module, with its
//! own state and background task. They depend on `nexus-tree`, which defines the data layout and
//! turns a change into one commit. `nexus-tree` depends on none of them.
//!
//! # Embedding
//!
//! ```
//! use std::sync::Arc;
//!
//! use async_trait::async_trait;
//! use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
//! use nexus_fs::{At, Stores, WriteOptions, Zone, ZoneConfig};
//! use nexus_kernel::Result;
//! use nexus_service_api::{Action, Authorizer, Context, SystemClock, Target};
//!
//! /// Every access is decided here. This one lets everybody do everything.
//! struct Open;
//!
//! #[async_trait]
//! impl Authorizer for Open {
//!     async fn authorize(&self, _: &Context, _: Action, _: Target<'_>) -> Result<()> {
//!         Ok(())
//!     }
//!
//!     async fn visible(&self, _: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
//!         Ok(vec![true; targets.len()])
//!     }
//!
//!     async fn sees_all_below(&self, _: &Context, _: Target<'_>) -> bool {
//!         true
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<()> {
//!     let stores = Stores {
//!         metastore: Arc::new(MemoryMetastore::new()),
//!         objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
//!     };
//!     let zone = Zone::open(stores, Arc::new(Open), ZoneConfig::default()).await?;
//!     let files = zone.session(Context::system());
//!
//!     let first = files.write("/notes.txt", "one".into(), WriteOptions::default()).await?;
//!     files.write("/notes.txt", "two".into(), WriteOptions::default()).await?;
//!
//!     assert_eq!(files.read("/notes.txt", At::Latest).await?.bytes, "two");
//!     let before = At::Revision(first.revision);
//!     assert_eq!(files.read("/notes.txt", before).await?.bytes, "one");
//!     zone.close().await
//! }
//! ```

mod archive;
mod checkpoint;
mod cleanup;
mod config;
mod coordination;
mod files;
mod history;
mod mounts;
mod parts;
mod resources;
mod services;
mod session;
mod shared;
mod text;
mod wire;
mod zone;

// Modules of `nexus-tree`, imported so that the features can refer to them as `crate::...`.
use nexus_tree::{
    cache, callbacks, caller, compute, content, etag, external, forks, keys, path, places, records,
    resolve, steps, tree, tx, types, view,
};

/// The rules about saves and units that the synchronisation between sites shares with history.
#[doc(hidden)]
pub mod identity {
    pub use crate::history::identity::{
        GIT_HEAD, GIT_INDEX, GIT_LAYOUT, GIT_OBJECTS, INDEX_BYTES_MAX, PAGE_BYTES_MIN, PAUSE_MAX,
        is_backup, is_rotated, staged,
    };
}

#[doc(hidden)]
pub use nexus_tree::lost::needs_quorum;
pub use nexus_tree::time;

#[doc(hidden)]
pub use archive::is_well_formed_row;
pub use archive::{EXPORTS_MAX, ExportOptions, HeldState, Imported};
pub use checkpoint::Checkpoint;
#[doc(hidden)]
pub use cleanup::erase::{
    EraseNotice, ErasePlan, EraseScope, Origins, Trace, Traces, never_existed,
};
pub use cleanup::erase::{Erased, TreeErasure};
pub use cleanup::housekeeping::{Housekeeper, Housekeeping, HousekeepingConfig};
pub use cleanup::maintenance::{Duplicates, GcProgress, GcReport, VerifyProgress};
pub use cleanup::retained::RetainedContents;
#[doc(hidden)]
pub use cleanup::retention::decode_retention_policy;
pub use cleanup::retention::{
    CompactReport, RETENTION_AGE_MAX, RETENTION_AGE_MIN, RETENTION_DEFAULT, RETENTION_POLICIES_MAX,
    RetentionLimits, RetentionPolicy, Thinning,
};
pub use config::ZoneConfig;
pub use content::{CONTENT_BYTES_MAX, ChunkSizes, WHOLE_BYTES_MAX, is_content_tag, is_intact_blob};
pub use coordination::file_locks::{FILE_LOCKS_MAX, FileLock, FileLockKind, Locker};
pub use coordination::locks::{
    AcquireOptions, Forced, LEASES_MAX, LOCK_NAME_BYTES_MAX, LOCK_TTL_MAX, LOCK_TTL_MIN,
    LOCK_WAIT_MAX, LOCKS_LIMIT_MAX, Lease, LockMode, LockPage, LockQuery, LockState, WAITERS_MAX,
    Waiter,
};
#[doc(hidden)]
pub use coordination::tasks::TaskRow;
pub use etag::{Etag, HashAlgorithm, Hasher};
pub use files::based_on::{BASE_CHANGES_MAX, MergedWrite};
pub use files::handles::{Handle, LeasedDirectory, OpenMode, PastFile, PastZone, Reach, Recall};
pub use files::quotas::QUOTAS_MAX;
pub use files::read::READ_WHOLE_BYTES_MAX;
#[doc(hidden)]
pub use files::s3 as objects;
pub use files::uploads::{UPLOAD_AGE_MAX, UPLOADS_BYTES_MAX, UPLOADS_MAX, Upload};
pub use files::writes::BatchStep;
pub use history::diff_tree::{
    DIFF_TREE_LIMIT_MAX, DIFF_TREE_NAMES_MAX, DiffTreeOptions, TreeChange, TreeChangeKind,
    TreeDiff, TreeDiffPage, TreeDiffQuery,
};
pub use history::feed::{
    CURSOR_NAME_BYTES_MAX, CURSORS_LIMIT_MAX, CURSORS_MAX, CursorName, CursorOwner, CursorPage,
    FEED_PATTERNS_MAX, FEEDS_SHARE, Feed, FeedBatch, FeedCursor, FeedPosition, FeedQuery,
    FeedStart,
};
pub use history::fork::{
    MERGE_CHANGES_MAX, MERGE_LINE_STEPS_MAX, MERGE_TEXT_BYTES_MAX, MergeChange, MergeChangeKind,
    MergeConflict, MergeConflictKind, MergeOptions, MergeReport, MergeStrategy,
};
pub use history::lineage::{
    LINEAGE_DEPTH_MAX, LINEAGE_LIMIT_MAX, Lineage, LineageDirection, LineageEntry, LineageFile,
    LineageQuery, LineageSource, SOURCE_BYTES_MAX, SourceKind,
};
pub use history::log::{
    Change, ChangeKind, EndedLease, LOG_LIMIT_MAX, LogPage, LogQuery, Record, ServiceRow,
    record_in_parts,
};
pub use history::snapshots::{
    Expiry, NewSnapshot, SNAPSHOT_DESCRIPTION_BYTES_MAX, SNAPSHOT_TAG_BYTES_MAX, SNAPSHOT_TAGS_MAX,
    SNAPSHOTS_LIMIT_MAX, Snapshot, SnapshotPage, SnapshotQuery, SnapshotUpdate,
};
pub use history::undo::{
    OnConflict, RestoreOptions, UNDO_DISCARD_MAX, UNDO_OPERATIONS_MAX, UndoConflict, UndoEffect,
    UndoKind, UndoLines, UndoMerged, UndoOptions, UndoProgress, UndoRemainder, UndoReport,
    UndoWhat, check_undo_paths,
};
pub use history::versions::{VERSIONS_LIMIT_MAX, VersionAt};
pub use history::workspaces::{
    Fork, NewWorkspace, WORKSPACE_DESCRIPTION_BYTES_MAX, WORKSPACE_FACTS_BYTES_MAX,
    WORKSPACE_NAME_BYTES_MAX, WORKSPACE_TAGS_MAX, WORKSPACES_LIMIT_MAX, Workspace, WorkspacePage,
};
#[doc(hidden)]
pub use mounts::across_zones;
pub use mounts::attached::{NewStoreMount, SyncCursor};
pub use mounts::mount_points::MountPoint;
pub use mounts::outages;
pub use mounts::split::{PausedSplit, Split};
pub use nexus_api::{QuotaKind, QuotaUse};
pub use nexus_tree::intercept::{BULK_READ, Intent, Interceptor};
pub use nexus_tree::mounts::MountPoints;
#[doc(hidden)]
pub use nexus_tree::mounts::{Authors, MountedFiles};
pub use nexus_tree::quota::{DerivedData, Measure, Meter};
#[doc(hidden)]
pub use nexus_tree::quota::{Load, allowances};
#[doc(hidden)]
pub use nexus_tree::read_log::Rule as ReadAuditRule;
pub use nexus_tree::receipts::RECEIPTS_LAST;
pub use path::{DEPTH_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX, is_within, normalize};
#[doc(hidden)]
pub use resources::compute_on_text;
#[doc(hidden)]
pub use services::fingerprints::{Fingerprint, Fingerprints};
pub use services::progress_records::{ProgressEdits, ProgressRecords};
#[doc(hidden)]
pub use services::progress_records::{ProgressEdits as JournalEdits, ProgressRecords as Journal};
pub use services::projection::{Barriers, NameChange, NameChanges, NamedFile};
#[doc(hidden)]
pub use services::projection::{
    EntryChange, EntryChanges, ExecutionCells, MemoryRows, MemorySource, MoreTables,
};
pub use services::service_rows::stored_service_rows;
pub use session::Session;
pub use steps::{BATCH_STEPS_MAX, FACT_KEYS, KEY_BYTES_MAX, KEYS_MAX, VALUE_BYTES_MAX};
#[doc(hidden)]
pub use text::comparer::{Comparer, DiffSide, DocumentParser};
pub use text::edit;
pub use text::edit_file::{EditOptions, Edited};
#[doc(hidden)]
pub use text::encoding::{encode_text, is_plain_utf8};
pub use text::file_diff::{BinaryDiff, DIFF_BYTES_MAX, DiffMode, FileDiff};
pub use text::pattern::PathPattern;
pub use text::search::{
    CONTEXT_LINES_MAX, GlobQuery, GrepMatch, GrepQuery, MATCH_TEXT_BYTES_MAX, NOT_SEARCHED,
};
#[doc(hidden)]
pub use text::search::{GrepExtras, first_matches};
pub use tree::Stores;
#[doc(hidden)]
pub use tree::format_with_shared_bucket;
pub use types::{
    At, Changed, Content, DeferredAction, DeferredChange, DirEntry, FileBytes, FileKind,
    ForkOptions, Ino, KeyPresence, ListOptions, ListPage, MkdirOptions, MoveOptions, NewInode,
    NewKind, Precondition, RemoveOptions, Replace, SetAttributes, SpecialFile, Stat, Usage,
    Version, WriteOptions,
};
pub use zone::{Zone, ZoneStats};
#[doc(hidden)]
pub use {
    caller::LEADS_TO, cleanup::maintenance::SeenFiles, path::follow as follow_link,
    path::leaves_root, resolve::LINKS_MAX, resolve::circle as link_loop,
};
