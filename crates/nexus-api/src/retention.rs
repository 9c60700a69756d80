//! Retention: how much of history is kept, and where.

use std::time::Duration;

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{DurationMilliSeconds, serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "retention":
    SetRetention => RetentionPolicy:
        "set_retention", Put "/api/v2/retention", "Retention/Set", for_admins [Zone];
    ListRetention => Vec<RetentionPolicy>:
        "list_retention", Get "/api/v2/retention", "Retention/List", for_admins [Zone];
    RemoveRetention => PoliciesLeft:
        "remove_retention", Delete "/api/v2/retention", "Retention/Remove", for_admins [Zone];
    RunRetention => CompactReport:
        "run_retention", Post "/api/v2/retention/run", "Retention/Run", for_admins, with_query [Zone];
}

/// How much of the history of some files is kept.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RetentionPolicy {
    /// For which paths: an absolute glob.
    pub pattern: String,
    /// What it lets go.
    #[serde(flatten)]
    pub limits: RetentionLimits,
    /// Who set it, as `kind:id`.
    pub actor: String,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
}

/// What a policy lets go; without limits everything is kept.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RetentionLimits {
    /// States that ended longer ago than this.
    #[serde(rename = "max_age_ms")]
    #[serde_as(as = "Option<DurationMilliSeconds<u64>>")]
    pub max_age: Option<Duration>,
    /// Versions of a file beyond so many of the newest, today's included.
    pub max_versions: Option<u64>,
}

/// The policies that are left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct PoliciesLeft(pub Vec<RetentionPolicy>);

/// What a collection of history removed, or would remove.
#[serde_as]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CompactReport {
    /// Rows of history and of the log.
    pub rows: u64,
    /// Versions of files that can no longer be read.
    pub versions: u64,
    /// Snapshots that have expired.
    pub snapshots: u64,
    /// The oldest readable revision after it; 0 while all are.
    #[serde_as(as = "Number")]
    pub oldest_readable: Revision,
    /// Whether nothing was changed.
    pub dry_run: bool,
}

/// Set how much history some paths keep.
///
/// Without an age or a number of versions everything is kept. Of several policies that match a path
/// the most specific one holds; where none does, everything is kept.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetRetention {
    /// An absolute glob; `/**` for the zone.
    pub pattern: String,
    /// 1,000 to 3,153,600,000,000.
    pub max_age_ms: Option<u64>,
    /// At least 1.
    pub max_versions: Option<u64>,
}

/// How much history is kept where.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListRetention {}

/// Remove a policy. What was collected stays collected.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveRetention {
    /// As it was set.
    pub pattern: String,
}

/// Collect history now.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RunRetention {
    /// Change nothing, just count.
    #[serde(default)]
    pub dry_run: bool,
}
