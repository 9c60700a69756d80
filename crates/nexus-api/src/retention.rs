//! Requests that manage retention policies, which limit how much history is kept for matching
//! paths.

use std::time::Duration;

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{DurationMilliSeconds, serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "retention":
    SetRetention => RetentionPolicy:
        "set_retention", Put "/api/v2/retention", "Retention/Set", for_admins [Zone; FansOut, globs(pattern)];
    ListRetention => Vec<RetentionPolicy>:
        "list_retention", Get "/api/v2/retention", "Retention/List", for_admins [Zone; Follows];
    RemoveRetention => PoliciesLeft:
        "remove_retention", Delete "/api/v2/retention", "Retention/Remove", for_admins [Zone; FansOut, globs(pattern)];
    RunRetention => CompactReport:
        "run_retention", Post "/api/v2/retention/run", "Retention/Run", for_admins, with_query [Zone; FansOut];
}

// Only administrators get these, and the router restores the patterns.
crate::outward! {
    RetentionPolicy { name actor }
    PoliciesLeft {}
    CompactReport {}
}

/// A policy that limits how much history is kept for the files that match a pattern.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RetentionPolicy {
    /// The absolute glob that selects the paths.
    pub pattern: String,
    /// The limits beyond which history is deleted.
    #[serde(flatten)]
    pub limits: RetentionLimits,
    /// The rules that thin out the history within those limits.
    #[serde(default, skip_serializing_if = "Thinning::is_empty")]
    pub keep: Thinning,
    /// The principal that set the policy, as `kind:id`.
    pub actor: String,
    /// When the policy was set.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
}

/// The limits of a retention policy. Without limits, all history is kept.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RetentionLimits {
    /// States of a file that were superseded longer ago than this are deleted.
    #[serde(rename = "max_age_ms")]
    #[serde_as(as = "Option<DurationMilliSeconds<u64>>")]
    pub max_age: Option<Duration>,
    /// The number of versions to keep for each file, including the current one.
    pub max_versions: Option<u64>,
}

/// Rules that thin out history. If any rule is set, a superseded state is deleted unless a rule
/// keeps it. Hours, days, weeks, months and years are those of UTC, and a week ends with Sunday.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
pub struct Thinning {
    /// Keep every state that was superseded within this many milliseconds, at least 1,000.
    pub within_ms: Option<u64>,
    /// Keep this many of the newest versions of each file, including the current one.
    pub last: Option<u32>,
    /// Keep the state at the end of each of this many past hours, at most 1,000.
    pub hourly: Option<u32>,
    /// Keep the state at the end of each of this many past days, at most 1,000.
    pub daily: Option<u32>,
    /// Keep the state at the end of each of this many past weeks, at most 1,000.
    pub weekly: Option<u32>,
    /// Keep the state at the end of each of this many past months, at most 1,000.
    pub monthly: Option<u32>,
    /// Keep the state at the end of each of this many past years, at most 100.
    pub yearly: Option<u32>,
}

impl Thinning {
    /// Returns whether no rule is set, in which case history is not thinned.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The retention policies that remain after one was removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct PoliciesLeft(pub Vec<RetentionPolicy>);

/// What retention removed, or would remove in a dry run.
#[serde_as]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CompactReport {
    /// The number of rows of history and of the operation log.
    pub rows: u64,
    /// The number of file versions that can no longer be read.
    pub versions: u64,
    /// The number of expired snapshots.
    pub snapshots: u64,
    /// The oldest revision that is readable afterwards, or 0 if all revisions are.
    #[serde_as(as = "Number")]
    pub oldest_readable: Revision,
    /// Whether this was a dry run, which changes nothing.
    pub dry_run: bool,
}

/// Set how much history is kept for the paths that match a pattern.
///
/// A policy without limits or thinning keeps everything. If several policies match a path, the
/// most specific one applies. If none matches, everything is kept.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetRetention {
    /// An absolute glob. Use `/**` for the whole zone.
    pub pattern: String,
    /// How long superseded states are kept, from 1,000 to 3,153,600,000,000 milliseconds.
    pub max_age_ms: Option<u64>,
    /// The number of versions to keep for each file, at least 1.
    pub max_versions: Option<u64>,
    /// The rules that thin out history. `max_age_ms` and `max_versions` also delete states that
    /// these rules keep.
    #[serde(default)]
    pub keep: Thinning,
}

/// List the retention policies.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListRetention {}

/// Remove a retention policy. History that was already deleted is not restored.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveRetention {
    /// The pattern of the policy, exactly as it was set.
    pub pattern: String,
}

/// Apply the retention policies now, and delete the history that they no longer keep.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RunRetention {
    /// Count what would be removed without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}
