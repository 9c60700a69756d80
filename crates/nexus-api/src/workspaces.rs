//! Requests that register workspaces, fork directories and merge forks.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Durability, Error, Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::changes::Changed;
use crate::crossing::{Outward, Parts, Rewriter};
use crate::files::At;
use crate::json::{Acknowledged, Number, Rfc3339};
use crate::merge_review::{MergeReview, NewReaders, ReviewMerge, SelectedEntry};
use crate::operation::operations;

operations! { "workspaces":
    RegisterWorkspace => Workspace:
        "register_workspace", Post "/api/v2/workspaces", "Workspaces/Register" [Path(path); Crosses];
    UnregisterWorkspace => Workspace:
        "unregister_workspace", Post "/api/v2/workspaces/unregister", "Workspaces/Unregister" [Path(path); Crosses];
    GetWorkspace => Workspace: "get_workspace", Get "/api/v2/workspaces/info", "Workspaces/Get" [Path(path); Crosses];
    ListWorkspaces => WorkspacePage: "list_workspaces", Get "/api/v2/workspaces", "Workspaces/List" [Zone; FansOut];
    MakeFork => Changed: "fork", Post "/api/v2/forks", "Workspaces/Fork"
        [Paths(from, to); FansOut as listed, enters(from), entries(to), at(at), durability(durability)];
    UpdateFork => ForkUpdate: "update_fork", Post "/api/v2/forks/update", "Workspaces/UpdateFork"
        [Path(fork); FansOut, durability(durability)];
    ListForks => ForkPage: "list_forks", Get "/api/v2/forks", "Workspaces/ListForks" [Zone; FansOut, enters(of)];
    Merge => MergeReport: "merge", Post "/api/v2/merge", "Workspaces/Merge"
        [Paths(fork, into); FansOut by parts_of_merge];
    ReviewMerge => MergeReview: "review_merge", Post "/api/v2/merge/review", "Workspaces/ReviewMerge"
        [Paths(fork, into); FansOut by parts_of_review];
    MergeTexts => MergedText: "merge_texts", Post "/api/v2/merge/texts", "Files/MergeTexts", reading [Zone; Stays];
}

fn parts_of_merge(merge: &mut Merge) -> Parts<'_> {
    let parts = Parts::default().durability(&mut merge.durability);
    let parts = parts.enters(&mut merge.fork).enters(&mut merge.into);
    let only = merge.only.iter_mut().flatten();
    let parts = only.fold(parts, |parts, it| parts.entries(&mut it.path));
    let resolutions = merge.resolutions.iter_mut();
    resolutions.fold(parts, |parts, it| parts.entries(&mut it.path))
}

fn parts_of_review(review: &mut ReviewMerge) -> Parts<'_> {
    let parts = Parts::default().enters(&mut review.fork);
    let parts = parts.enters(&mut review.into).entries(&mut review.paths);
    let resolutions = review.resolutions.iter_mut();
    resolutions.fold(parts, |parts, it| parts.entries(&mut it.path))
}

crate::outward! {
    Workspace { path path, name created_by }
    Fork { path path, inside origin_path, name created_by }
    MergeReport { path fork, path into, part changes, part conflicts, path backups, path copied_links,
        part new_readers, private new_readers }
    ForkUpdate { path fork, part conflicts, path left_out }
    MergeChange { path path, path old_path }
    MergeConflict { path path }
}

impl Outward for WorkspacePage {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> Result<(), Error> {
        self.workspaces
            .retain(|it| crate::path::is_within(&it.path, mapping.inner()));
        self.workspaces.outward(mapping)
    }
}

impl Outward for ForkPage {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> Result<(), Error> {
        self.forks
            .retain(|it| crate::path::is_within(&it.path, mapping.inner()));
        self.forks.outward(mapping)
    }
}

/// A directory that is registered as a workspace.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Workspace {
    /// The current path of the directory.
    pub path: String,
    /// The inode number of the directory.
    pub ino: u64,
    /// An optional name for the workspace.
    pub name: Option<String>,
    /// A description of the workspace.
    pub description: Option<String>,
    /// Tags by which the workspace can be found.
    pub tags: Vec<String>,
    /// Arbitrary key-value metadata.
    pub metadata: BTreeMap<String, String>,
    /// The session that the workspace is for.
    pub session: Option<String>,
    /// The principal that registered the workspace, as `kind:id`.
    pub created_by: String,
    /// When the workspace was registered.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When the registration expires, if it does.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
}

/// A page of workspaces.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct WorkspacePage {
    /// The workspaces, ordered by inode number.
    pub workspaces: Vec<Workspace>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// The properties of a workspace to register.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewWorkspace {
    /// An optional name for the workspace.
    pub name: Option<String>,
    /// A description of the workspace.
    pub description: Option<String>,
    /// Tags by which the workspace can be found.
    pub tags: Vec<String>,
    /// Arbitrary key-value metadata.
    pub metadata: BTreeMap<String, String>,
    /// The session that the workspace is for.
    pub session: Option<String>,
    /// How long the registration lasts, at most 366 days. By default it never expires.
    pub ttl: Option<Duration>,
}

/// Options for creating a fork.
#[derive(Clone, Copy, Debug, Default)]
pub struct ForkOptions {
    /// Create missing parent directories of the fork.
    pub parents: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    pub durability: Durability,
}

/// An existing fork of a directory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Fork {
    /// The current path of the fork.
    pub path: String,
    /// The inode number of the fork's root directory.
    pub ino: u64,
    /// The inode number of the origin, which is the directory that was forked.
    pub origin: u64,
    /// The current path of the origin. Absent if it was deleted or is not visible to the caller.
    pub origin_path: Option<String>,
    /// The revision of the origin that the fork is based on.
    #[serde_as(as = "Number")]
    pub base: Revision,
    /// The revision of the commit that created the fork.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The principal that created the fork, as `kind:id`.
    pub created_by: String,
    /// When the fork was created.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
}

/// A page of forks.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ForkPage {
    /// The forks, ordered by number.
    pub forks: Vec<Fork>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// How a merge handles conflicting changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MergeStrategy {
    /// Merge nothing, and report the conflicts.
    #[default]
    Report,
    /// Write both versions of conflicting text between conflict markers. If there is any other kind
    /// of conflict, merge nothing.
    Markers,
    /// Resolve conflicts by keeping the target's version.
    Ours,
    /// Resolve conflicts by taking the fork's version.
    Theirs,
}

impl MergeStrategy {
    /// All strategies.
    pub const ALL: [Self; 4] = [Self::Report, Self::Markers, Self::Ours, Self::Theirs];

    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Report => "report",
            Self::Markers => "markers",
            Self::Ours => "ours",
            Self::Theirs => "theirs",
        }
    }
}

impl FromStr for MergeStrategy {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text {
            "report" => Ok(Self::Report),
            "markers" => Ok(Self::Markers),
            "ours" => Ok(Self::Ours),
            "theirs" => Ok(Self::Theirs),
            _ => Err(Error::invalid(
                "invalid merge strategy; expected report, markers, ours or theirs",
            )
            .with("strategy", text.escape_debug())),
        }
    }
}

/// Options for a merge.
#[derive(Clone, Debug, Default)]
pub struct MergeOptions {
    /// The target of the merge, if it is another fork of the same directory. Defaults to the
    /// directory that was forked.
    pub into: Option<String>,
    /// How a merge handles conflicting changes.
    pub strategy: MergeStrategy,
    /// Report what would happen without changing anything.
    pub dry_run: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    pub durability: Durability,
}

/// What a merge did, or would do.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergeReport {
    /// The path of the fork.
    pub fork: String,
    /// The path of the target directory.
    pub into: String,
    /// The revision of the fork from which changes were computed.
    #[serde_as(as = "Number")]
    pub base: Revision,
    /// The revision of the fork that was merged.
    #[serde_as(as = "Number")]
    pub merged: Revision,
    /// The revision of the merge commit. Absent if nothing was changed.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// Whether all changes were merged.
    pub applied: bool,
    /// The changes to the target, ordered by path.
    pub changes: Vec<MergeChange>,
    /// The conflicts between the fork and the target.
    pub conflicts: Vec<MergeConflict>,
    /// Backups that the merge leaves unchanged, because it applied the change to the newly saved file.
    pub backups: Vec<String>,
    /// Files that are hard links in the fork, and separate copies in the target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied_links: Vec<String>,
    /// Whether other merges also connect the fork and the target. If one side has since deleted or
    /// reverted something that arrived that way, this merge can miss that or bring it back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub other_route: bool,
    /// The moved or copied entries that more people can read after the merge than could read their originals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_readers: Vec<NewReaders>,
}

/// One change that a merge makes in the target.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergeChange {
    /// The kind of change: `added`, `taken`, `merged`, `marked`, `renamed`, `removed`, `attributes`
    /// or `metadata`.
    pub kind: String,
    /// The path in the target.
    pub path: String,
    /// For a move, the previous path.
    pub old_path: Option<String>,
}

/// A conflict between changes in the fork and changes in the target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergeConflict {
    /// The kind of conflict: `content`, `removed`, `changed`, `added`, `renamed`, `kind`,
    /// `attributes` or `metadata`.
    pub kind: String,
    /// The path in the target.
    pub path: String,
    /// Whether the merge strategy resolved the conflict.
    pub resolved: bool,
}

/// Register a directory as a workspace.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RegisterWorkspace {
    /// The path of the directory. The registration follows the directory if it is moved.
    pub path: String,
    /// An optional name for the workspace.
    pub name: Option<String>,
    /// A description of the workspace.
    pub description: Option<String>,
    /// Tags by which the workspace can be found.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Arbitrary key-value metadata.
    #[serde(default)]
    pub metadata: BTreeMap<String, String>,
    /// The session that the workspace is for.
    pub session: Option<String>,
    /// How long the registration lasts, in milliseconds, at most 366 days. By default it never
    /// expires.
    pub ttl_ms: Option<u64>,
}

/// Unregister a workspace.
///
/// The directory itself is not changed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnregisterWorkspace {
    /// The path of the directory.
    pub path: String,
}

/// Show the registration of a workspace.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetWorkspace {
    /// The path of the directory.
    pub path: String,
}

/// List the workspaces that you may see.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListWorkspaces {
    /// The maximum number of workspaces to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Fork a directory.
///
/// The fork starts with the directory's current contents, and later changes to either one do not
/// affect the other. No content is copied, so the cost does not depend on the size of the
/// directory.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MakeFork {
    /// The path of the directory to fork.
    pub from: String,
    /// The path of the new fork.
    pub to: String,
    /// The state to start from, such as a snapshot. Defaults to the latest state.
    #[serde(default)]
    pub at: At,
    /// Create missing parent directories of the fork.
    #[serde(default)]
    pub parents: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Update a fork from its origin.
///
/// The fork gets what has changed in the directory that was forked, and keeps its own changes.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateFork {
    /// The path of the fork.
    pub fork: String,
    /// How to handle conflicts: `report` (the default) keeps the fork's side, and the next merge reports
    /// them too. `markers`, `ours` (the origin's side) and `theirs` (the fork's side) resolve them.
    #[serde(default)]
    pub strategy: MergeStrategy,
    /// Drop the fork's own changes, so that it equals its origin.
    #[serde(default)]
    pub discard: bool,
    /// Report the conflicts without changing anything.
    #[serde(default)]
    pub dry_run: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// What the update of a fork did, or would do.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ForkUpdate {
    /// The path of the fork.
    pub fork: String,
    /// The revision of the origin that the fork is now based on.
    #[serde_as(as = "Number")]
    pub base: Revision,
    /// The revision of the commit. Absent for a dry run, and if the fork was up to date.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// The conflicts, with their paths in the fork.
    pub conflicts: Vec<MergeConflict>,
    /// The paths at which the fork lacks an entry of its origin, because that is or came from a later fork.
    pub left_out: Vec<String>,
}

/// List the forks that you may see.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListForks {
    /// Only list forks of this directory.
    pub of: Option<String>,
    /// The maximum number of forks to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Merge a fork.
///
/// The changes made in the fork since it was created or last merged are applied to the directory
/// that was forked. The merge is one atomic commit.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Merge {
    /// The path of the fork.
    pub fork: String,
    /// The target of the merge, if it is another fork of the same directory. Defaults to the
    /// directory that was forked.
    pub into: Option<String>,
    /// How to handle conflicts: `report` (the default, which merges nothing if there are any),
    /// `markers`, `ours` or `theirs`.
    #[serde(default)]
    pub strategy: MergeStrategy,
    /// How to resolve the conflicts at individual paths. Other conflicts follow `strategy`. The
    /// merge fails with `conflict` if one of these paths has no conflict.
    #[serde(default)]
    pub resolutions: Vec<MergeResolution>,
    /// The `token` of a review. The merge fails with `conflict` unless its result is the reviewed one.
    pub reviewed: Option<String>,
    /// Merge only these entries of the review, and the new directories above them. The merge fails with
    /// `conflict` if they need others. The rest can be merged later.
    pub only: Option<Vec<SelectedEntry>>,
    /// Report what would happen without changing anything.
    #[serde(default)]
    pub dry_run: bool,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// How to resolve the conflicts of a merge at one path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MergeResolution {
    /// The path, as listed in the report's `conflicts`.
    pub path: String,
    /// The version to keep: `into`, `fork` or `content`.
    pub take: MergeChoice,
    /// With `take: content`, the new text of the file, at most 4 MiB.
    pub content: Option<String>,
    /// Fail with `conflict` unless the target's file has this etag.
    pub if_match: Option<String>,
}

/// The version that resolves a conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MergeChoice {
    /// Keep the target's version.
    Into,
    /// Take the fork's version. This does not resolve a conflict of names or file types.
    Fork,
    /// Write the given text. This resolves only a conflict between two contents.
    Content,
}

/// Merge two versions of a text line by line, without changing any file.
///
/// Each text may have at most 4 MiB.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MergeTexts {
    /// The text from which both versions were made.
    pub base: String,
    /// One version, which comes first in a conflict.
    pub ours: String,
    /// The other version.
    pub theirs: String,
}

/// The result of merging two versions of a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergedText {
    /// The merged text, with conflict markers as the merge strategy `markers` writes them.
    pub text: String,
    /// The number of conflicts.
    pub conflicts: u64,
    /// The length of the markers. It is 7, unless a line of the texts looks like such a marker.
    pub marker_length: u64,
}
