//! Care of the zone.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::operation::{operations, streams};

operations! { "care":
    CollectGarbage => GcReport: "gc", Post "/api/v2/gc", "Admin/Gc", for_admins, with_query [Zone];
}

streams! { "care":
    Verify => VerifyProgress: "verify", Post "/api/v2/verify", "Admin/Verify", for_admins, with_query [Zone];
}

/// What a collection removed, or would remove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GcReport {
    /// Rows of history that the policies of retention let go.
    pub rows: u64,
    /// Versions of files that went with them.
    pub versions: u64,
    /// Blobs that nothing refers to.
    pub blobs: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Whether nothing was changed.
    pub dry_run: bool,
}

/// How far a verification is, and what it has just found.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct VerifyProgress {
    /// Inodes checked, past states included.
    pub checked_files: u64,
    /// Blobs whose hash was checked.
    pub checked_blobs: u64,
    /// Their bytes.
    pub checked_bytes: u64,
    /// Bytes of the metastore that were compared with its checksums.
    pub checked_metadata_bytes: u64,
    /// What is wrong, and where; none in a mere report of progress.
    pub problem: Option<String>,
    /// The last report.
    pub done: bool,
}

/// Remove what retention lets go of history, and content that nothing refers to any more.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CollectGarbage {
    /// Change nothing, just count.
    #[serde(default)]
    pub dry_run: bool,
}

/// Read everything back and compare it with its hashes.
///
/// Answers one JSON object a line, as it goes.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Verify {}
