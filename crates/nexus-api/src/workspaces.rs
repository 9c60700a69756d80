//! Workspaces, forks and merges.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use nexus_kernel::{Durability, Error, Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::changes::Changed;
use crate::json::{Acknowledged, Number, Rfc3339};
use crate::operation::operations;

operations! { "workspaces":
    RegisterWorkspace => Workspace:
        "register_workspace", Post "/api/v2/workspaces", "Workspaces/Register" [Path(path)];
    UnregisterWorkspace => Workspace:
        "unregister_workspace", Post "/api/v2/workspaces/unregister", "Workspaces/Unregister" [Path(path)];
    GetWorkspace => Workspace: "get_workspace", Get "/api/v2/workspaces/info", "Workspaces/Get" [Path(path)];
    ListWorkspaces => WorkspacePage: "list_workspaces", Get "/api/v2/workspaces", "Workspaces/List" [Zone];
    MakeFork => Changed: "fork", Post "/api/v2/forks", "Workspaces/Fork" [Paths(from, to)];
    ListForks => ForkPage: "list_forks", Get "/api/v2/forks", "Workspaces/ListForks" [Zone];
    Merge => MergeReport: "merge", Post "/api/v2/merge", "Workspaces/Merge" [Paths(fork, into)];
}

/// A registered directory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Workspace {
    /// Where it is.
    pub path: String,
    /// The directory.
    pub ino: u64,
    /// What it is called, if anything.
    pub name: Option<String>,
    /// What it is for.
    pub description: Option<String>,
    /// To find it by.
    pub tags: Vec<String>,
    /// Whatever else there is to say.
    pub metadata: BTreeMap<String, String>,
    /// The run of an agent that it is for.
    pub session: Option<String>,
    /// Who registered it, as `kind:id`.
    pub created_by: String,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When the registration ends by itself, if ever.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
}

/// A page of workspaces.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct WorkspacePage {
    /// By the number of the directory.
    pub workspaces: Vec<Workspace>,
    /// Give this as `cursor` for the next page; none after the last.
    pub next: Option<String>,
}

/// What is said of a directory that is registered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewWorkspace {
    /// What it is called.
    pub name: Option<String>,
    /// What it is for.
    pub description: Option<String>,
    /// To find it by.
    pub tags: Vec<String>,
    /// Whatever else there is to say.
    pub metadata: BTreeMap<String, String>,
    /// The run of an agent that it is for.
    pub session: Option<String>,
    /// When the registration ends by itself, if it shall; at most 366 days.
    pub ttl: Option<Duration>,
}

/// How a fork is made.
#[derive(Clone, Copy, Debug, Default)]
pub struct ForkOptions {
    /// Make missing parents of the fork.
    pub parents: bool,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// A fork that is in the tree.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Fork {
    /// Where it is.
    pub path: String,
    /// The directory at its top.
    pub ino: u64,
    /// The directory that it is of.
    pub origin: u64,
    /// Where that is; none if it has gone, or is out of the caller's sight.
    pub origin_path: Option<String>,
    /// The state of the origin that it is of.
    #[serde_as(as = "Number")]
    pub base: Revision,
    /// The commit that made it.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// Who made it, as `kind:id`.
    pub created_by: String,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
}

/// A page of forks.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ForkPage {
    /// By number.
    pub forks: Vec<Fork>,
    /// Give this as `cursor` for the next page; none after the last.
    pub next: Option<String>,
}

/// What to do where both sides changed the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MergeStrategy {
    /// Nothing is merged; the answer tells where.
    #[default]
    Report,
    /// A text gets both versions between conflict markers; with any other conflict nothing is
    /// merged.
    Markers,
    /// The target stays as it is there.
    Ours,
    /// The fork counts there.
    Theirs,
}

impl MergeStrategy {
    /// All strategies.
    pub const ALL: [Self; 4] = [Self::Report, Self::Markers, Self::Ours, Self::Theirs];

    /// The name as doors print it.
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
            _ => Err(
                Error::invalid("conflicts are merged by report, markers, ours or theirs")
                    .with("strategy", text.escape_debug()),
            ),
        }
    }
}

/// How to merge.
#[derive(Clone, Debug, Default)]
pub struct MergeOptions {
    /// Another fork of the same directory; the directory itself unless given.
    pub into: Option<String>,
    /// What to do where both sides changed the same.
    pub strategy: MergeStrategy,
    /// Tells what would be done, and does nothing.
    pub dry_run: bool,
    /// When it is acknowledged.
    pub durability: Durability,
}

/// What a merge did, or would do.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergeReport {
    /// The fork.
    pub fork: String,
    /// The directory that it was merged into.
    pub into: String,
    /// The state of the fork that changes are counted from.
    #[serde_as(as = "Number")]
    pub base: Revision,
    /// The state of the fork that was merged.
    #[serde_as(as = "Number")]
    pub merged: Revision,
    /// The commit; none if nothing was changed.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// Whether all is merged.
    pub applied: bool,
    /// What changes in the target, by path.
    pub changes: Vec<MergeChange>,
    /// Where both sides changed the same.
    pub conflicts: Vec<MergeConflict>,
}

/// One change that a merge makes in the target.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergeChange {
    /// `added`, `taken`, `merged`, `marked`, `renamed`, `removed`, `attributes` or `metadata`.
    pub kind: String,
    /// Where, in the target.
    pub path: String,
    /// Of a move, where from.
    pub old_path: Option<String>,
}

/// Where both sides changed the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MergeConflict {
    /// `content`, `removed`, `changed`, `added`, `renamed`, `kind`, `attributes` or `metadata`.
    pub kind: String,
    /// Where, in the target.
    pub path: String,
    /// Whether the strategy decided it.
    pub resolved: bool,
}

/// Register a directory as a workspace.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RegisterWorkspace {
    /// A directory. The registration follows it where it moves.
    pub path: String,
    /// What it is called.
    pub name: Option<String>,
    /// What it is for.
    pub description: Option<String>,
    /// To find it by.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Whatever else there is to say.
    #[serde(default)]
    pub metadata: BTreeMap<String, String>,
    /// The run of an agent that it is for.
    pub session: Option<String>,
    /// The registration ends by itself after so long, at most 366 days; never unless given.
    pub ttl_ms: Option<u64>,
}

/// End the registration of a workspace.
///
/// The directory stays.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnregisterWorkspace {
    /// The directory.
    pub path: String,
}

/// What is registered of a directory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetWorkspace {
    /// The directory.
    pub path: String,
}

/// The workspaces that the caller may see.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListWorkspaces {
    /// Most workspaces; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// Fork a directory.
///
/// All that is below it now is at the other path, too, to be changed without either hearing of
/// the other. Content is not copied, and the size of the directory does not matter.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MakeFork {
    /// A directory.
    pub from: String,
    /// Where the fork is made.
    pub to: String,
    /// Make missing parents of the fork.
    #[serde(default)]
    pub parents: bool,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// The forks that the caller may see.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListForks {
    /// Those of this directory.
    pub of: Option<String>,
    /// Most forks; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// Merge a fork.
///
/// What changed in it since it was made, or last merged, comes into the directory that it is of,
/// in one commit or not at all.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Merge {
    /// The fork.
    pub fork: String,
    /// Another fork of the same directory; the directory itself unless given.
    pub into: Option<String>,
    /// Where both sides changed the same: `report` (default; then nothing is merged), `markers`,
    /// `ours` or `theirs`.
    #[serde(default)]
    pub strategy: MergeStrategy,
    /// Tell what would be done, and do nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}
