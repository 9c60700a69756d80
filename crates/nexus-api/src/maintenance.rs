//! Requests for the maintenance of a zone: garbage collection and verification.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::operation::{operations, streams};

operations! { "care":
    CollectGarbage => GcReport: "gc", Post "/api/v2/gc", "Admin/Gc", for_admins, with_query [Zone; Stays];
}

streams! { "care":
    Verify => VerifyProgress: "verify", Post "/api/v2/verify", "Admin/Verify", for_admins, with_query [Zone; Stays];
}

/// What garbage collection removed, or would remove in a dry run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GcReport {
    /// The number of history rows that retention policies no longer keep.
    pub rows: u64,
    /// The number of file versions in those rows.
    pub versions: u64,
    /// The number of unreferenced blobs.
    pub blobs: u64,
    /// The total size of those blobs, in bytes.
    pub bytes: u64,
    /// Whether this was a dry run, which changes nothing.
    pub dry_run: bool,
}

/// A progress report from a verification, which may describe a problem that was just found.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct VerifyProgress {
    /// The number of inodes checked so far, including their past states.
    pub checked_files: u64,
    /// The number of blobs whose hash was checked so far.
    pub checked_blobs: u64,
    /// The total size of those blobs, in bytes.
    pub checked_bytes: u64,
    /// The number of bytes of the metastore that were compared with their checksums.
    pub checked_metadata_bytes: u64,
    /// A description of damage and its location. Absent if the report only shows progress.
    pub problem: Option<String>,
    /// Whether this is the last report.
    pub done: bool,
}

/// Remove history that retention policies no longer keep, and content that is no longer referenced.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CollectGarbage {
    /// Count what would be removed without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// Read all stored data and check it against its hashes.
///
/// The response streams progress reports, one JSON object per line.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Verify {}
