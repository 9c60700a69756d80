//! The request that permanently erases files, including their history.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::operation::operations;

operations! { "care":
    ErasePath => EraseReport: "erase", Post "/api/v2/erase", "Admin/Erase", for_admins [Path(path); Follows];
}

/// Erase a file or directory with every version. This cannot be undone.
///
/// The data is removed from history, snapshots, forks, the search index, the SQL tables, workflow
/// executions and the free space of the stores. The path may already have been deleted.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ErasePath {
    /// The path of the file or directory.
    pub path: String,
    /// Change nothing, and report what would be erased.
    #[serde(default)]
    pub dry_run: bool,
    /// The same path again, as confirmation. Required unless this is a dry run.
    #[serde(default)]
    pub confirm: String,
    /// Also erase in the mounted zones of this node or cluster that are not subzones. This needs an
    /// administrator of the root zone.
    #[serde(default)]
    pub cross_mounts: bool,
}

/// What an erasure removed or would remove, and what it leaves. Each list holds at most 1,000
/// paths.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EraseReport {
    /// The number of files, including deleted files and their counterparts in forks.
    pub files: u64,
    /// The number of their versions that had content.
    pub versions: u64,
    /// The total size of those versions, in bytes.
    pub bytes: u64,
    /// The current and former paths of the files.
    pub paths: Vec<String>,
    /// The workflow executions that are deleted because they may hold some of the content.
    pub workflow_runs: Vec<u64>,
    /// The number of tasks that are deleted with the directories' work queues.
    pub tasks: u64,
    /// Other existing or deleted files that may hold the content but are not erased: copies, files
    /// that were moved away, the origins of forks, and files that the deleted executions wrote.
    pub copies: Vec<String>,
    /// Other places where data may remain, each described in a sentence.
    pub out_of_reach: Vec<String>,
    /// Steps that failed after the files were erased. Fix their causes, and erase the path again.
    pub unfinished: Vec<String>,
    /// Whether this was a dry run, which changes nothing.
    pub dry_run: bool,
}
