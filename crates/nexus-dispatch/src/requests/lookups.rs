//! Internal read-only requests about globs, file versions and snapshots.

use nexus_api::{At, LineageEntry, Snapshot, Version};

use super::requests;

requests! {
    FindMissingGlobBase => Option<String>: "find_missing_glob_base", Read [Below(path) at(at), replica];
    ListVersionSources => Vec<(Version, Option<LineageEntry>)>: "version_sources", Read [Path(path), replica];
    GetNumberedSnapshot => Snapshot: "get_numbered_snapshot", Read [Path(path)];
}

/// Returns the directory that every match of a glob would be in, if that directory does not exist.
pub struct FindMissingGlobBase {
    /// The glob.
    pub pattern: String,
    /// The directory that the glob is relative to.
    pub path: String,
    /// The state of the zone to read.
    pub at: At,
}

/// Lists versions of a file, newest first, each with its first recorded source.
pub struct ListVersionSources {
    /// The path of the file.
    pub path: String,
    /// The maximum number of versions to return.
    pub limit: usize,
    /// Only list versions with a lower number.
    pub before: Option<u64>,
}

/// Finds a snapshot by its number.
pub struct GetNumberedSnapshot {
    /// The path of the directory.
    pub path: String,
    /// The number among the snapshots of that directory.
    pub number: u64,
}
