//! Requests that undo operations and restore earlier states, and the reports that they return.

use std::str::FromStr;

use nexus_kernel::{Durability, Error, Revision};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::compare::FileDiff;
use crate::files::At;
use crate::jobs::Job;
use crate::json::{Acknowledged, Number};
use crate::operation::operations;

operations! { "history":
    Undo => UndoReport: "undo", Post "/api/v2/undo", "Undo/Undo"
        [Below(path_prefix); FansOut, entries(discard, paths), names(actor, sub_agents), durability(durability)];
    Restore => UndoReport: "restore", Post "/api/v2/restore", "Undo/Restore"
        [Path(path); FansOut, absolute(paths), at(at), durability(durability)];
    GetUndoJob => UndoJob: "undo_job", Get "/api/v2/undo/jobs/{id}", "Undo/GetJob" [Path(path); Crosses as searches];
}

/// The fact on a `limit_exceeded` error which says that `allow_job` would lift the limit.
pub const NEEDS_JOB: &str = "needs_job";

/// The start of the session name that a mount has by default. Mounts on different machines can have
/// the same name.
pub const MOUNT_SESSION: &str = "mount:";

/// The commits of an undo or restore job belong to the session with this prefix and the job's id.
pub const UNDO_JOB_SESSION: &str = "undo-";

/// What an undo does with files that others have changed since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum OnConflict {
    /// Undo nothing.
    #[default]
    Abort,
    /// Leave the conflicting files unchanged, and undo the rest.
    Skip,
    /// Also undo the changes to conflicting files, as far as that loses nothing that others
    /// created.
    Force,
}

impl OnConflict {
    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Abort => "abort",
            Self::Skip => "skip",
            Self::Force => "force",
        }
    }
}

impl FromStr for OnConflict {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text {
            "abort" => Ok(Self::Abort),
            "skip" => Ok(Self::Skip),
            "force" => Ok(Self::Force),
            _ => Err(
                Error::invalid("invalid conflict strategy; expected abort, skip or force")
                    .with("on_conflict", text.escape_debug()),
            ),
        }
    }
}

/// What an undo or a restore did, or would do.
#[serde_as]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UndoReport {
    /// The commits that were made, oldest first. Empty for a dry run, or if there was nothing to
    /// do.
    #[serde_as(as = "Vec<Number>")]
    pub revisions: Vec<Revision>,
    /// The operations that were undone, oldest first. Empty for a restore.
    #[serde_as(as = "Vec<Number>")]
    pub operations: Vec<Revision>,
    /// The effect on each file, ordered by path.
    pub effects: Vec<UndoEffect>,
    /// The conflicting files, which were either left unchanged or forced.
    pub conflicts: Vec<UndoConflict>,
    /// The text files that others also changed, ordered by path. The lines that others changed are
    /// kept.
    pub merged: Vec<UndoMerged>,
    /// The paths at which the work of others blocks the undo. That work is kept unless the path is
    /// listed in `discard`.
    pub kept: Vec<String>,
    /// Selected work that is still in effect although it is not a conflict. The undo is complete only
    /// if this list and `conflicts` are empty.
    pub remaining: Vec<UndoRemainder>,
    /// Backups that others made when they saved a file. They still have the undone text, and are left
    /// unchanged.
    pub backups: Vec<String>,
    /// The principals whose operations were selected, as `kind:id`.
    pub actors: Vec<String>,
    /// The mounted zones in which operations were undone. Each zone numbers its own revisions, so
    /// `revisions` and `operations` do not include theirs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<MountUndo>,
    /// How far the changes had been replicated when they were acknowledged. Absent unless an async or
    /// eventual zone was changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<crate::sites::ReplicationLevel>,
    /// The path that leads to the zone of `revisions`, `operations` and `job`: a mount point, or `/`.
    /// Pass it as `path_prefix` to undo one of these revisions. Earlier releases leave it empty.
    pub zone_path: String,
    /// The id of the job that does the work in that zone, if one was needed. `undo_job` returns its
    /// progress and its report. Undoing the session `undo-ID` reverts the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// If `diff` was set, the change to the content of each file in `effects`, ordered by path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diffs: Vec<UndoDiff>,
}

impl UndoReport {
    /// Adds the report of another zone, apart from the fields that `zone_path` applies to.
    #[doc(hidden)]
    pub fn include(&mut self, part: Self) {
        self.effects.extend(part.effects);
        self.effects.sort_by(|one, other| one.path.cmp(&other.path));
        self.conflicts.extend(part.conflicts);
        self.merged.extend(part.merged);
        self.merged.sort();
        self.diffs.extend(part.diffs);
        self.diffs.sort_by(|one, other| one.path.cmp(&other.path));
        self.kept.extend(part.kept);
        self.remaining.extend(part.remaining);
        self.backups.extend(part.backups);
        self.actors.extend(part.actors);
        self.actors.sort();
        self.actors.dedup();
        self.mounts.extend(part.mounts);
        self.replication = self.replication.or(part.replication);
    }
}

/// How an undo changes the content at one path.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UndoDiff {
    /// The path afterwards. For a removal, the path that was removed.
    pub path: String,
    /// The unified diff from the content before the undo to its result, without `old` and `new`.
    pub diff: Option<FileDiff>,
    /// Why `diff` is absent.
    pub omitted: Option<String>,
}

/// Selected work that an undo leaves in effect.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct UndoRemainder {
    /// Where the work is. Absent if the caller may not see the path.
    pub path: Option<String>,
    /// The cause, for programs: `hidden`, `outside_path`, `moved_lines`, `merged`, `repository`,
    /// `deleted`, `name_taken`, `updated`, `zone` or `more`. Later releases may add causes.
    pub cause: String,
    /// Why the work remains, and what to do about it.
    pub message: String,
}

/// The part of an undo that took place in a mounted zone.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MountUndo {
    /// The path of the mount point.
    pub path: String,
    /// The commits that were made in that zone, oldest first.
    #[serde_as(as = "Vec<Number>")]
    pub revisions: Vec<Revision>,
    /// The operations of that zone that were undone, oldest first.
    #[serde_as(as = "Vec<Number>")]
    pub operations: Vec<Revision>,
    /// The id of the job that does the work in that zone, if one was needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
}

/// A text file that others also changed, and into which the undo was merged.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct UndoMerged {
    /// The path of the file.
    pub path: String,
    /// The conflicting lines, which both sides changed. The version that others wrote is kept.
    pub odds: Vec<UndoLines>,
}

/// A range of lines in a text file, numbered as they were before the undo.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct UndoLines {
    /// The first line, starting at 1.
    pub first: u64,
    /// The number of lines. It is 0 if others deleted the lines just before `first`.
    pub count: u64,
}

/// The effect of an undo or a restore on one file or directory.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UndoEffect {
    /// The path afterwards. For a removal, the path that was removed.
    pub path: String,
    /// The kind of effect.
    pub kind: UndoKind,
    /// The path before the undo, if a rename is reverted.
    pub from: Option<String>,
}

/// What an undo does to a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum UndoKind {
    /// The entry is removed. A directory is removed with its contents.
    Remove,
    /// The deleted entry is restored. A directory is restored with its contents.
    BringBack,
    /// The entry is renamed to its earlier name.
    RenameBack,
    /// The file's earlier content is restored.
    RestoreContent,
    /// The earlier mode, owner or times are restored.
    Attributes,
    /// The earlier custom metadata or tags are restored.
    Metadata,
    /// An effect that this release does not know.
    Unknown,
}

impl UndoKind {
    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Remove => "remove",
            Self::BringBack => "bring_back",
            Self::RenameBack => "rename_back",
            Self::RestoreContent => "restore_content",
            Self::Attributes => "attributes",
            Self::Metadata => "metadata",
            Self::Unknown => "unknown",
        }
    }
}

/// A file that cannot be reverted, because later work by someone else depends on it or because its
/// earlier state is no longer available.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct UndoConflict {
    /// The path of the file.
    pub path: String,
    /// The revision of the later commit that conflicts. Absent if the caller may not see it.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// The principal that made that commit, as `kind:id`.
    pub actor: Option<String>,
    /// Whether `force` would override the conflict.
    pub can_force: bool,
    /// Whether the cause is that retention has deleted the file's earlier state, rather than later
    /// work.
    pub collected: bool,
    /// An explanation with advice, unless the cause is simply that both sides changed the file.
    pub message: Option<String>,
}

/// Undo operations.
///
/// The operations are reverted by a new operation, which can itself be undone. Select them with
/// one of `operation`, `save`, `from` and `to`, `session` or `actor`. The request fails with
/// `already_exists` if the operation is already undone, with `not_found` if there is nothing to
/// undo, and with `conflict` if later work by others depends on it and `on_conflict` is `abort`.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Undo {
    /// Undo the operation with this revision.
    pub operation: Option<u64>,
    /// Undo all operations of the save that ends with this revision.
    pub save: Option<u64>,
    /// Undo all operations from this revision up to and including `to`.
    pub from: Option<u64>,
    /// The last revision of the range that starts at `from`.
    pub to: Option<u64>,
    /// Undo all operations of this session.
    pub session: Option<String>,
    /// Undo all operations by this principal, given as `kind:id`. For an agent, this includes the
    /// agents to which it delegated. With `session`, undo only the principal's part of that session.
    pub actor: Option<String>,
    /// With `actor`, further principals whose operations count as the actor's. The node adds those to
    /// which an agent has delegated.
    #[serde(default)]
    pub sub_agents: Vec<String>,
    /// With `actor`, only undo operations after this revision, time or snapshot.
    pub since: Option<At>,
    /// With `actor`, only undo operations up to this revision, time or snapshot.
    pub until: Option<At>,
    /// Report what would happen without changing anything.
    #[serde(default)]
    pub dry_run: bool,
    /// Also report how the text of each file changes, in `diffs`.
    #[serde(default)]
    pub diff: bool,
    /// What to do with files that others have changed since. `abort` (the default) undoes nothing,
    /// `skip` leaves those files unchanged, and `force` undoes them too, as far as that loses
    /// nothing that others created.
    #[serde(default)]
    pub on_conflict: OnConflict,
    /// The paths at which the work of others may be discarded. List each path individually, as
    /// reported in `kept` by a dry run.
    #[serde(default)]
    pub discard: Vec<String>,
    /// Only undo changes at or below these paths, at most 10,000. A file that was moved to or from
    /// one of them is included under its other names too. An empty list selects all changes.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Only undo changes at or below this path.
    pub path_prefix: Option<String>,
    /// Give files their earlier modification times. By default, a file that changes gets the current
    /// time, so that build tools notice it.
    #[serde(default)]
    pub restore_times: bool,
    /// If the changes do not fit in one commit, start a job that makes them in several commits, instead
    /// of failing.
    #[serde(default)]
    pub allow_job: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Restore a directory, selected paths in it, or a file to an earlier state.
///
/// Entries added since then are removed, deleted entries are restored, and moved entries get their
/// old names back. The restore is one operation, which can be undone.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Restore {
    /// The path of the directory or file.
    pub path: String,
    /// The state to restore: a revision, a time or a snapshot name.
    pub at: At,
    /// Report what would happen without changing anything.
    #[serde(default)]
    pub dry_run: bool,
    /// Only restore these paths, which are absolute or relative to `path` and must be at or below
    /// it. If empty, everything is restored.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Only bring back what has been deleted since, and leave every existing file as it is.
    #[serde(default)]
    pub only_deleted: bool,
    /// Give files their earlier modification times. By default, a file that changes gets the current
    /// time, so that build tools notice it.
    #[serde(default)]
    pub restore_times: bool,
    /// If the changes do not fit in one commit, start a job that makes them in several commits, instead
    /// of failing.
    #[serde(default)]
    pub allow_job: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
    /// Also restore the independent zones that are mounted below `path`, to a time or to a snapshot that
    /// includes them. Subzones are always restored.
    #[serde(default)]
    pub cross_mounts: bool,
    /// The mount points that stay although they have replaced a directory. Only the node sets this.
    #[doc(hidden)]
    #[serde(skip)]
    pub kept_mounts: Vec<u64>,
}

/// Show the progress or result of a large undo or restore.
///
/// Only the key that started the job, and the administrators of its zone, can see it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetUndoJob {
    /// The id of the job.
    pub id: String,
    /// A path that leads to the job's zone: the report's `zone_path`, or the `path` of one of its
    /// `mounts`. Defaults to `/`.
    #[serde(default)]
    pub path: String,
    /// How long to wait, in milliseconds, for the job to end or pause. At most 60,000.
    pub wait_ms: Option<u64>,
}

/// A job that makes an undo or a restore in several commits.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UndoJob {
    /// The job. It counts its `commits`, and the changes that are `checked` and `done` of a `total`.
    /// At its end, it also counts the `conflicts` and the `remaining` entries of its report.
    pub job: Job,
    /// The report, with the first 1,000 effects, once the job has succeeded or has failed with
    /// conflicts. It is lost when the zone closes or the node restarts.
    pub report: Option<UndoReport>,
    /// The kind of error with which the job failed, such as `conflict`. It is kept as long as a report.
    pub error_kind: Option<String>,
}

/// Options for a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreOptions {
    /// Report what would happen without changing anything.
    pub dry_run: bool,
    /// Only restore these paths, which must be at or below the restored path. If empty, everything
    /// is restored.
    pub paths: Vec<String>,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    pub durability: Durability,
}
