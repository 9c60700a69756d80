//! Erasing files for good.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::operation::operations;

operations! { "care":
    ErasePath => EraseReport: "erase", Post "/api/v2/erase", "Admin/Erase", for_admins [Path(path)];
}

/// Erase a file or directory with every version. This cannot be undone.
///
/// It reaches history, snapshots, forks, the search index, the SQL tables, workflow runs and the freed space of the stores.
/// The path may be one that was deleted already.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ErasePath {
    /// The file or directory.
    pub path: String,
    /// Change nothing, and report what would be erased.
    #[serde(default)]
    pub dry_run: bool,
    /// The same path again. Required unless this is a dry run.
    #[serde(default)]
    pub confirm: String,
}

/// What an erasure removed or would remove, and what it leaves. Each list of paths has at most 1,000.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EraseReport {
    /// How many files, including deleted ones and their counterparts in forks.
    pub files: u64,
    /// How many versions of them had content.
    pub versions: u64,
    /// The bytes of these versions.
    pub bytes: u64,
    /// Where these files are or were.
    pub paths: Vec<String>,
    /// The workflow runs that are deleted because they may hold some of the content.
    pub workflow_runs: Vec<u64>,
    /// Other files, present or deleted, that are not erased and may hold the content: copies, files that were moved away,
    /// the origins of forks, and what the deleted runs wrote.
    pub copies: Vec<String>,
    /// Other places where data may remain, a sentence each.
    pub out_of_reach: Vec<String>,
    /// Steps that failed after the files were erased. Fix their causes, and erase the path again.
    pub unfinished: Vec<String>,
    /// Whether nothing was changed.
    pub dry_run: bool,
}
