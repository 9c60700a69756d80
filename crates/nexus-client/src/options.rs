//! What calls take besides their subject.

use std::time::Duration;

use nexus_api::{
    At, ChangeKind, FeedPosition, LineageDirection, OnConflict, PrincipalKind, Rights,
};
use nexus_kernel::{Durability, Revision, Timestamp};

/// What to list.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// Which state.
    pub at: At,
    /// All below, parents before children, else just the directory's own entries.
    pub recursive: bool,
    /// With attributes.
    pub details: bool,
    /// Most entries in a page, 10,000 at most; 0 for the node's default.
    pub limit: u32,
    /// Continue after the page that gave this cursor.
    pub cursor: Option<String>,
}

/// What to read of a file.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// Which state.
    pub at: At,
    /// The first byte.
    pub offset: u64,
    /// How many bytes; up to the end if not given.
    pub length: Option<u64>,
    /// This version instead of what is there at `at`.
    pub version: Option<u64>,
}

/// Which paths to find.
#[derive(Clone, Debug, Default)]
pub struct GlobQuery {
    /// Absolute, or relative to `path`. `*` stays within a name, `**` crosses directories.
    pub pattern: String,
    /// Where to look.
    pub path: String,
    /// Which state.
    pub at: At,
    /// Leave out hidden names and what `.gitignore` and `.ignore` files say.
    pub ignore: bool,
}

/// Which lines to find.
#[derive(Clone, Debug, Default)]
pub struct GrepQuery {
    /// A regular expression, in the syntax of the `regex` crate.
    pub pattern: String,
    /// Where to look.
    pub path: String,
    /// Which state.
    pub at: At,
    /// Only files that match this glob, or are below the directory that it names.
    pub file_pattern: Option<String>,
    /// Upper and lower case are the same.
    pub ignore_case: bool,
    /// The pattern is plain text.
    pub literal: bool,
    /// The pattern may span lines.
    pub multi_line: bool,
    /// Lines of context before each match.
    pub before: u32,
    /// Lines of context after each match.
    pub after: u32,
    /// Most matches of one file.
    pub max_per_file: Option<u64>,
    /// Leave out hidden names and what `.gitignore` and `.ignore` files say.
    pub ignore: bool,
    /// Skip larger files.
    pub file_bytes_max: Option<u64>,
    /// Stop after this many matches.
    pub max_results: Option<u64>,
}

/// How something is removed.
#[derive(Clone, Debug, Default)]
pub struct RemoveOptions {
    /// A directory with all below it; without, a directory must be empty.
    pub recursive: bool,
    /// The etag the file must have; a directory has none.
    pub if_match: Option<String>,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// Which attributes to change; what is `None` stays.
#[derive(Clone, Copy, Debug, Default)]
pub struct SetAttributes {
    /// Permission bits.
    pub mode: Option<u32>,
    /// POSIX owner.
    pub uid: Option<u32>,
    /// POSIX group.
    pub gid: Option<u32>,
    /// Modification time.
    pub modified: Option<Timestamp>,
    /// Truncates, or extends with zeros.
    pub size: Option<u64>,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// How edits are done.
#[derive(Clone, Debug, Default)]
pub struct EditOptions {
    /// Refuse if the file has another etag by now.
    pub if_match: Option<String>,
    /// How similar a passage must be at least, 0 to 1; 0.85 if not given, 1 to forgive nothing but
    /// white space. However similar, a passage with another number, name or sign is never taken.
    pub fuzzy_threshold: Option<f64>,
    /// Change nothing, just answer what would happen.
    pub preview: bool,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// Which commits to tell.
#[derive(Clone, Debug, Default)]
pub struct LogQuery {
    /// Only changes at or below this path.
    pub path_prefix: Option<String>,
    /// Only by this principal, as `kind:id`.
    pub actor: Option<String>,
    /// Only changes of these kinds; of any if there are none.
    pub kinds: Vec<ChangeKind>,
    /// Only for this principal, as `kind:id`.
    pub on_behalf_of: Option<String>,
    /// Only with the key of this public id.
    pub key_id: Option<String>,
    /// Only by this program.
    pub program: Option<String>,
    /// Only of this session.
    pub session: Option<String>,
    /// Only of this request.
    pub request_id: Option<String>,
    /// Only what was this as a whole: `undo`, `restore`, `merge`.
    pub operation: Option<String>,
    /// After this point.
    pub since: Option<At>,
    /// Up to and with this point.
    pub until: Option<At>,
    /// Newest first.
    pub newest_first: bool,
    /// Most records in a page; 0 for the node's default.
    pub limit: u32,
    /// Continue after the page that gave this cursor.
    pub cursor: Option<String>,
}

/// Which trees to compare.
#[derive(Clone, Debug, Default)]
pub struct TreeDiffQuery {
    /// The directory, or file.
    pub path: String,
    /// The old tree's point.
    pub from: At,
    /// The new tree's point.
    pub to: At,
    /// The new tree's path, if it is another.
    pub to_path: Option<String>,
    /// Everything below a directory that came or went, not just the directory.
    pub expand: bool,
    /// Most changes in a page; 0 for the node's default.
    pub limit: u32,
    /// Continue after the page that gave this cursor.
    pub cursor: Option<String>,
}

/// Whose lineage to tell, and how much of it.
#[derive(Clone, Debug, Default)]
pub struct LineageQuery {
    /// As of when; later derivations are left out.
    pub at: At,
    /// Which way; both if not given.
    pub direction: Option<LineageDirection>,
    /// Most steps away from the file; 0 for the node's default.
    pub depth: u32,
    /// Most entries in a page; 0 for the node's default.
    pub limit: u32,
    /// Continue after the page that gave this cursor.
    pub cursor: Option<String>,
}

/// Which operations to undo.
#[derive(Clone, Debug)]
pub enum UndoWhat {
    /// One, by its revision.
    Operation(Revision),
    /// All from one revision up to and with another.
    Range {
        /// The first.
        from: Revision,
        /// The last.
        to: Revision,
    },
    /// All of one run of an agent.
    OfSession(String),
    /// All of an actor.
    OfActor {
        /// Who, as `kind:id`.
        actor: String,
        /// After this point; from the beginning if not given.
        since: Option<At>,
        /// Up to this point; until now if not given.
        until: Option<At>,
    },
}

/// How operations are undone.
#[derive(Clone, Debug)]
pub struct UndoOptions {
    /// Which.
    pub what: UndoWhat,
    /// Only tell what would happen.
    pub dry_run: bool,
    /// What becomes of files that others have changed since.
    pub on_conflict: OnConflict,
    /// Only what the operations did at this path or below it.
    pub path_prefix: Option<String>,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// Which changes to tell, and from where on. What is not given narrows nothing.
#[derive(Clone, Debug, Default)]
pub struct WatchQuery {
    /// Absolute globs; a change has to match one of them, or be below a directory that one names.
    pub patterns: Vec<String>,
    /// Only changes of these kinds.
    pub kinds: Vec<ChangeKind>,
    /// Only by this principal, as `kind:id`.
    pub actor: Option<String>,
    /// Only of this session.
    pub session: Option<String>,
    /// Where to begin.
    pub start: WatchStart,
    /// Tells only what is durable, so that no loss of power takes back what was told.
    pub durable: bool,
}

/// Where a watch begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum WatchStart {
    /// With what happens from now on.
    #[default]
    Now,
    /// After a position.
    After(FeedPosition),
    /// Where a cursor is.
    Cursor(String),
}

impl From<Revision> for WatchStart {
    /// After all of a commit.
    fn from(revision: Revision) -> Self {
        Self::After(revision.into())
    }
}

/// Which locks to list.
#[derive(Clone, Debug, Default)]
pub struct LockQuery {
    /// Those on this path and below it.
    pub path_prefix: Option<String>,
    /// Those that somebody, as `kind:id`, holds or waits for.
    pub holder: Option<String>,
}

/// Which snapshots to list.
#[derive(Clone, Debug, Default)]
pub struct SnapshotQuery {
    /// Of the directory at this path, now or when they were made.
    pub path: Option<String>,
    /// With this tag.
    pub tag: Option<String>,
}

/// What to change of a snapshot; what is `None` stays.
#[derive(Clone, Debug, Default)]
pub struct SnapshotUpdate {
    /// What it is for.
    pub description: Option<String>,
    /// All its tags.
    pub tags: Option<Vec<String>>,
    /// Whether it is held against deletion and expiry.
    pub pinned: Option<bool>,
    /// When it may go by itself; `Some(None)` for never.
    pub expires: Option<Option<Timestamp>>,
}

/// The key to make.
#[derive(Clone, Debug)]
pub struct NewKeyOptions {
    /// What people call it.
    pub name: String,
    /// Which sort of caller bears it.
    pub kind: PrincipalKind,
    /// Who bears it.
    pub id: String,
    /// The zone it is bound to; the caller's if not given.
    pub zone: Option<String>,
    /// What it may do there.
    pub rights: Rights,
    /// Nothing outside of this path may be touched.
    pub prefix: Option<String>,
    /// When it ends.
    pub expires: Option<Timestamp>,
}

/// Changes to a key; what is `None` stays.
#[derive(Clone, Debug, Default)]
pub struct KeyUpdate {
    /// What people call it.
    pub name: Option<String>,
    /// What it may do.
    pub rights: Option<Rights>,
    /// When it ends; `Some(None)` for never.
    pub expires: Option<Option<Timestamp>>,
}

/// A time as messages have it.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
