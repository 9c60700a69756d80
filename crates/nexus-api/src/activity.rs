//! Requests that summarise the operation log by session and by file.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::compare::{DiffMode, FileDiff};
use crate::files::{At, FileKind};
use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "history":
    ListActivity => ActivityPage:
        "list_activity", Get "/api/v2/activity", "Compare/ListActivity"
        [Below(path_prefix), replica; FansOut as searches, names(actor)];
    ReviewSession => SessionReview:
        "review_session", Get "/api/v2/activity/changes", "Compare/ReviewSession"
        [Below(path_prefix), replica; FansOut as searches, names(actor)];
    DiffSession => SessionDiff:
        "diff_session", Get "/api/v2/activity/diff", "Compare/DiffSession"
        [Paths(path, old_path), replica; Crosses by crate::crossing::Parts::of_session_diff];
    ListLastChanges => Vec<LastChange>:
        "last_changes", Post "/api/v2/last-changes", "Compare/ListLastChanges", reading
        [Paths(paths) at(at); Crosses as entries];
}

/// List the sessions that changed files, most recently active first.
///
/// Work without a session is grouped by actor, until the actor pauses for ten minutes or works in a
/// named session. Each summary covers all of its session's work below `path_prefix`. A page may be
/// short or empty and still have a `next`, and a later page may repeat a session.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListActivity {
    /// The maximum number of sessions to return, at most 1,000. Defaults to 30.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
    /// Only list sessions with a change after this revision. A revision belongs to one zone, so
    /// subzones are then left out.
    pub since: Option<u64>,
    /// Only list sessions with a change by this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// Only consider the changes at or below this path.
    pub path_prefix: Option<String>,
}

/// One page of sessions.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ActivityPage {
    /// The sessions, most recently active first.
    pub sessions: Vec<SessionSummary>,
    /// The revision that the summaries describe. Pass it as `since` to get updates.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// The work of one session, as far as the caller may see it.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SessionSummary {
    /// The name of the session. Absent for work without a session.
    pub session: Option<String>,
    /// The principal that made the first commit, as `kind:id`.
    pub actor: String,
    /// The other principals that worked in the session.
    pub other_actors: Vec<String>,
    /// The principal on whose behalf the first commit was made.
    pub on_behalf_of: Option<String>,
    /// The first program that the commits name.
    pub program: Option<String>,
    /// `undo`, `restore` or `merge`, if every commit is such an operation.
    pub operation: Option<String>,
    /// The revision of the first commit.
    #[serde_as(as = "Number")]
    pub first_revision: Revision,
    /// The revision of the last commit.
    #[serde_as(as = "Number")]
    pub last_revision: Revision,
    /// The time of the first commit.
    #[serde_as(as = "Rfc3339")]
    pub started: Timestamp,
    /// The time of the last commit.
    #[serde_as(as = "Rfc3339")]
    pub ended: Timestamp,
    /// The number of commits that changed files.
    pub operations: u64,
    /// The number of those commits that are marked as completely undone.
    pub undone: u64,
    /// The number of added files.
    pub added: u64,
    /// The number of modified files.
    pub modified: u64,
    /// The number of removed files.
    pub removed: u64,
    /// The number of renamed files.
    pub renamed: u64,
    /// The total size of the added and modified files.
    pub bytes: u64,
    /// The deepest directory that contains all changed files.
    pub directory: String,
    /// The first four changed paths.
    pub paths: Vec<String>,
    /// Whether earlier work may be missing, because of a limit or retention.
    pub truncated: bool,
}

/// List the files that a session changed, with the net effect on each.
///
/// Give either `session`, or `actor` with `from` and `to`. The request fails with `not_found` if
/// you may see no such change. A session's work in subzones is included. Revisions select work in the
/// zone that `path_prefix` leads to.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReviewSession {
    /// The name of the session.
    pub session: Option<String>,
    /// Review the work without a session of this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// With `actor`, the first revision to include.
    pub from: Option<u64>,
    /// With `actor`, the last revision to include.
    pub to: Option<u64>,
    /// Only consider the changes at or below this path.
    pub path_prefix: Option<String>,
}

/// The net effect of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SessionReview {
    /// The summary of the session.
    pub summary: SessionSummary,
    /// The changed files, ordered by path. A directory is listed only if it was removed, renamed,
    /// copied or restored as a whole, or created and left empty.
    pub files: Vec<ChangedFile>,
}

/// The net effect of a session on one path.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ChangedFile {
    /// The path after the change or, for a removal, before it.
    pub path: String,
    /// For a rename, the previous path.
    pub old_path: Option<String>,
    /// The kind of effect.
    pub kind: ChangedFileKind,
    /// The type of the file.
    pub file_kind: FileKind,
    /// The size after the change, in bytes.
    pub size: u64,
    /// The revision before the session first changed the file.
    #[serde_as(as = "Number")]
    pub before: Revision,
    /// The revision at which the session last changed the file.
    #[serde_as(as = "Number")]
    pub after: Revision,
    /// Whether other work changed the content between the two revisions.
    pub interleaved: bool,
}

/// What a session did to a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum ChangedFileKind {
    /// The file is new.
    Added,
    /// The file was written or replaced, or its attributes or metadata changed.
    Modified,
    /// The file was removed.
    Removed,
    /// The file was moved, and may also have been modified.
    Renamed,
}

/// Show the changes that a session made to one file, without those of others.
///
/// Give either `session` or `actor`, and the fields of one of the files that `review_session` lists.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DiffSession {
    /// The name of the session.
    pub session: Option<String>,
    /// Show the work without a session of this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// The path after the change or, for a removal, before it.
    pub path: String,
    /// For a rename, the previous path.
    pub old_path: Option<String>,
    /// The kind of effect. By default, the file exists at both revisions.
    pub kind: Option<ChangedFileKind>,
    /// The revision before the session first changed the file.
    pub before: u64,
    /// The revision at which the session last changed the file.
    pub after: u64,
    /// The output format. Defaults to `unified`.
    #[serde(default)]
    pub mode: DiffMode,
}

/// The changes that a session made to the content of one file.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SessionDiff {
    /// One diff for each series of the session's saves that nobody else interrupted, oldest first.
    pub diffs: Vec<FileDiff>,
    /// Set if changes are left out, or if some may be by others. It says why.
    pub incomplete: Option<String>,
}

/// Show who last changed each of several files.
///
/// A path is left out if it is missing or hidden, or if you cannot see its last commit in the log.
/// Adding or removing an entry does not count as a change of its directory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListLastChanges {
    /// At most 200 paths, all in one zone. A final symbolic link is not followed.
    pub paths: Vec<String>,
    /// The state to read. Defaults to the latest state.
    #[serde(default)]
    pub at: At,
}

/// The commit that last changed a file.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LastChange {
    /// The path of the file.
    pub path: String,
    /// The revision of the commit.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The time of the commit.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The principal that made the commit, as `kind:id`.
    pub actor: String,
    /// The principal on whose behalf the actor worked.
    pub on_behalf_of: Option<String>,
    /// The session that the commit belongs to.
    pub session: Option<String>,
}
