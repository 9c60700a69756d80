//! The option and query structs that client methods take.

use std::time::Duration;

use nexus_api::{
    At, ChangeKind, FeedPosition, LineageDirection, OnConflict, PrincipalKind, Rights,
};
use nexus_kernel::{Durability, Revision, Timestamp};

/// Options for listing a directory.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// The state of the zone to read.
    pub at: At,
    /// List the whole subtree, with parents before their children.
    pub recursive: bool,
    /// Include the attributes of each entry.
    pub details: bool,
    /// The maximum number of entries per page, at most 10,000. Use 0 for the node's default.
    pub limit: u32,
    /// The cursor that the previous page returned.
    pub cursor: Option<String>,
}

/// Options for reading a file.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// The state of the zone to read.
    pub at: At,
    /// The offset of the first byte to read.
    pub offset: u64,
    /// The number of bytes to read. By default, the file is read to its end.
    pub length: Option<u64>,
    /// Read this version instead of the one at `at`.
    pub version: Option<u64>,
}

/// A query for the paths that match a glob.
#[derive(Clone, Debug, Default)]
pub struct GlobQuery {
    /// The glob, either absolute or relative to `path`. `*` matches within a name, and `**` matches
    /// across directories.
    pub pattern: String,
    /// The path to search.
    pub path: String,
    /// The state of the zone to read.
    pub at: At,
    /// Skip hidden files, and files excluded by `.gitignore` and `.ignore` files.
    pub ignore: bool,
}

/// A query for the lines that match a regular expression.
#[derive(Clone, Debug, Default)]
pub struct GrepQuery {
    /// A regular expression, in the syntax of the `regex` crate.
    pub pattern: String,
    /// The path to search.
    pub path: String,
    /// The state of the zone to read.
    pub at: At,
    /// Only search files that match this glob, or that are below the directory that it names.
    pub file_pattern: Option<String>,
    /// Match without regard to case.
    pub ignore_case: bool,
    /// Treat the pattern as literal text.
    pub literal: bool,
    /// Allow matches to span lines.
    pub multi_line: bool,
    /// The number of context lines before each match.
    pub before: u32,
    /// The number of context lines after each match.
    pub after: u32,
    /// The maximum number of matches in each file.
    pub max_per_file: Option<u64>,
    /// Skip hidden files, and files excluded by `.gitignore` and `.ignore` files.
    pub ignore: bool,
    /// Skip files larger than this many bytes.
    pub file_bytes_max: Option<u64>,
    /// Stop after this many matches.
    pub max_results: Option<u64>,
}

/// Options for removing a file or directory.
#[derive(Clone, Debug, Default)]
pub struct RemoveOptions {
    /// Remove a directory together with everything in it. Otherwise, the directory must be empty.
    pub recursive: bool,
    /// The etag that the file must have. Directories have no etag.
    pub if_match: Option<String>,
    /// When the change is acknowledged: once it is durable, or as soon as it is visible.
    pub durability: Durability,
}

/// The attributes to change. Fields that are `None` are left unchanged.
#[derive(Clone, Copy, Debug, Default)]
pub struct SetAttributes {
    /// The new permission bits.
    pub mode: Option<u32>,
    /// The new POSIX user id.
    pub uid: Option<u32>,
    /// The new POSIX group id.
    pub gid: Option<u32>,
    /// The new modification time.
    pub modified: Option<Timestamp>,
    /// The new size. The file is truncated, or extended with zeros.
    pub size: Option<u64>,
    /// When the change is acknowledged: once it is durable, or as soon as it is visible.
    pub durability: Durability,
}

/// Options for editing a file.
#[derive(Clone, Debug, Default)]
pub struct EditOptions {
    /// Fail unless the file still has this etag.
    pub if_match: Option<String>,
    /// The minimum similarity for a fuzzy match, from 0 to 1. Defaults to 0.85; 1 tolerates only
    /// differences in white space. Text that differs in a number, name or symbol never matches.
    pub fuzzy_threshold: Option<f64>,
    /// Report what would happen without changing anything.
    pub preview: bool,
    /// When the change is acknowledged: once it is durable, or as soon as it is visible.
    pub durability: Durability,
}

/// A query that selects commits from the operation log.
#[derive(Clone, Debug, Default)]
pub struct LogQuery {
    /// Only list changes at or below this path.
    pub path_prefix: Option<String>,
    /// Only list commits by this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// Only list changes of these kinds. If empty, all kinds are listed.
    pub kinds: Vec<ChangeKind>,
    /// Only list commits made on behalf of this principal, given as `kind:id`.
    pub on_behalf_of: Option<String>,
    /// Only list commits made with the API key that has this public id.
    pub key_id: Option<String>,
    /// Only list commits made by this program.
    pub program: Option<String>,
    /// Only list commits of this session.
    pub session: Option<String>,
    /// Only list commits caused by the request with this id.
    pub request_id: Option<String>,
    /// Only list commits of this higher-level operation, such as `undo`, `restore` or `merge`.
    pub operation: Option<String>,
    /// Only list commits after this point in time.
    pub since: Option<At>,
    /// Only list commits up to and including this point in time.
    pub until: Option<At>,
    /// List the newest commits first.
    pub newest_first: bool,
    /// The maximum number of records per page. Use 0 for the node's default.
    pub limit: u32,
    /// The cursor that the previous page returned.
    pub cursor: Option<String>,
}

/// A query that selects two trees to compare.
#[derive(Clone, Debug, Default)]
pub struct TreeDiffQuery {
    /// The path of the directory or file.
    pub path: String,
    /// The state of the old tree.
    pub from: At,
    /// The state of the new tree.
    pub to: At,
    /// The path of the new tree, if it differs from `path`.
    pub to_path: Option<String>,
    /// Also list everything below an added or removed directory.
    pub expand: bool,
    /// The maximum number of changes per page. Use 0 for the node's default.
    pub limit: u32,
    /// The cursor that the previous page returned.
    pub cursor: Option<String>,
}

/// Options for tracing the lineage of a file.
#[derive(Clone, Debug, Default)]
pub struct LineageQuery {
    /// Omit derivations after this point in time.
    pub at: At,
    /// The direction to trace. Defaults to both.
    pub direction: Option<LineageDirection>,
    /// The maximum number of steps from the file. Use 0 for the node's default.
    pub depth: u32,
    /// The maximum number of entries per page. Use 0 for the node's default.
    pub limit: u32,
    /// The cursor that the previous page returned.
    pub cursor: Option<String>,
}

/// The operations to undo.
#[derive(Clone, Debug)]
pub enum UndoWhat {
    /// The operation with this revision.
    Operation(Revision),
    /// All operations in an inclusive range of revisions.
    Range {
        /// The first revision.
        from: Revision,
        /// The last revision.
        to: Revision,
    },
    /// All operations of a session.
    OfSession(String),
    /// All operations by a principal.
    OfActor {
        /// The principal, as `kind:id`.
        actor: String,
        /// Only operations after this point in time. Defaults to the start of history.
        since: Option<At>,
        /// Only operations up to this point in time. Defaults to now.
        until: Option<At>,
    },
}

/// Options for an undo.
#[derive(Clone, Debug)]
pub struct UndoOptions {
    /// The operations to undo.
    pub what: UndoWhat,
    /// Report what would happen without changing anything.
    pub dry_run: bool,
    /// What to do with files that others have changed since.
    pub on_conflict: OnConflict,
    /// Only undo changes at or below this path.
    pub path_prefix: Option<String>,
    /// When the change is acknowledged: once it is durable, or as soon as it is visible.
    pub durability: Durability,
}

/// The filters and starting position of a watch. Filters that are not set match every change.
#[derive(Clone, Debug, Default)]
pub struct WatchQuery {
    /// Absolute globs that select changes. A path must match one of them, or be below a directory
    /// that one names.
    pub patterns: Vec<String>,
    /// Only report changes of these kinds.
    pub kinds: Vec<ChangeKind>,
    /// Only report changes by this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// Only report changes of this session.
    pub session: Option<String>,
    /// The position at which the watch starts.
    pub start: WatchStart,
    /// Only report durable changes, so that a power failure cannot revert a change that was
    /// reported.
    pub durable: bool,
}

/// The position at which a watch starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum WatchStart {
    /// At the current end of the feed.
    #[default]
    Now,
    /// After the given position.
    After(FeedPosition),
    /// At the position of the named cursor.
    Cursor(String),
}

impl From<Revision> for WatchStart {
    /// Starts after the whole commit.
    fn from(revision: Revision) -> Self {
        Self::After(revision.into())
    }
}

/// A query that selects locks to list.
#[derive(Clone, Debug, Default)]
pub struct LockQuery {
    /// Only list locks at or below this path.
    pub path_prefix: Option<String>,
    /// Only list locks that this principal, given as `kind:id`, holds or waits for.
    pub holder: Option<String>,
}

/// A query that selects snapshots to list.
#[derive(Clone, Debug, Default)]
pub struct SnapshotQuery {
    /// Only list snapshots of the directory that has this path now, or had it when the snapshot was
    /// created.
    pub path: Option<String>,
    /// Only list snapshots with this tag.
    pub tag: Option<String>,
}

/// The changes to make to a snapshot. Fields that are `None` are left unchanged.
#[derive(Clone, Debug, Default)]
pub struct SnapshotUpdate {
    /// The new description.
    pub description: Option<String>,
    /// The new tags, which replace all existing ones.
    pub tags: Option<Vec<String>>,
    /// Whether the snapshot is protected from deletion and expiry.
    pub pinned: Option<bool>,
    /// The new expiry time. `Some(None)` means never.
    pub expires: Option<Option<Timestamp>>,
}

/// The properties of an API key to create.
#[derive(Clone, Debug)]
pub struct NewKeyOptions {
    /// A human-readable name for the key.
    pub name: String,
    /// The kind of principal that the key authenticates.
    pub kind: PrincipalKind,
    /// The id of the principal that the key authenticates.
    pub id: String,
    /// The zone that the key belongs to. Defaults to the caller's zone.
    pub zone: Option<String>,
    /// The rights that the key grants in that zone.
    pub rights: Rights,
    /// The path that the key is confined to.
    pub prefix: Option<String>,
    /// When the key expires.
    pub expires: Option<Timestamp>,
}

/// The changes to make to an API key. Fields that are `None` are left unchanged.
#[derive(Clone, Debug, Default)]
pub struct KeyUpdate {
    /// The new name.
    pub name: Option<String>,
    /// The new rights.
    pub rights: Option<Rights>,
    /// The new expiry time. `Some(None)` means never.
    pub expires: Option<Option<Timestamp>>,
}

/// Converts a duration to the milliseconds that requests use.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
