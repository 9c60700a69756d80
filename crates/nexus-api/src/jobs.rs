//! The long work of the node itself.

use std::collections::BTreeMap;

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "jobs":
    StartJob => Job: "start_job", Post "/api/v2/jobs", "Jobs/Start", for_admins [Zone];
    ListJobs => Vec<Job>: "list_jobs", Get "/api/v2/jobs", "Jobs/List", for_admins [Zone];
    GetJob => Job: "job", Get "/api/v2/jobs/{id}", "Jobs/Get", for_admins [Zone];
    PauseJob => Job:
        "pause_job", Post "/api/v2/jobs/{id}/pause", "Jobs/Pause", for_admins, with_query [Zone];
    ResumeJob => Job:
        "resume_job", Post "/api/v2/jobs/{id}/resume", "Jobs/Resume", for_admins, with_query [Zone];
    CancelJob => Job:
        "cancel_job", Post "/api/v2/jobs/{id}/cancel", "Jobs/Cancel", for_admins, with_query [Zone];
}

/// What a job does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum JobKind {
    /// Reads everything back and compares it with its hashes.
    #[default]
    Verify,
    /// Removes what retention lets go, and content that nothing refers to.
    Gc,
    /// Makes the tables for SQL anew. It can be neither paused nor cancelled.
    RebuildRecords,
    /// Compares a mounted store with what is known of it.
    SyncStore,
}

impl JobKind {
    /// As JSON spells it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Verify => "verify",
            Self::Gc => "gc",
            Self::RebuildRecords => "rebuild_records",
            Self::SyncStore => "sync_store",
        }
    }
}

/// Where a job stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum JobState {
    /// It works.
    Running,
    /// It works on until it holds nothing that others need.
    Pausing,
    /// It waits to be resumed.
    Paused,
    /// It has done all of its work.
    Succeeded,
    /// It could not go on, or has found damage.
    Failed,
    /// It was stopped. What it had done stays done.
    Cancelled,
}

impl JobState {
    /// As JSON spells it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Pausing => "pausing",
            Self::Paused => "paused",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }

    /// Whether it stays so.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::Cancelled)
    }
}

/// Long work of the node.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Job {
    /// Names it.
    pub id: String,
    /// What it does.
    pub kind: JobKind,
    /// Of `sync_store`: the directory.
    pub path: Option<String>,
    /// Of `gc`: whether it only counts.
    pub dry_run: bool,
    /// Whether it was started as a job, and so is on record. Others are listed while they run.
    pub background: bool,
    /// Where it stands.
    pub state: JobState,
    /// Who asked for it.
    pub started_by: String,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub started: Timestamp,
    /// When it ended.
    #[serde_as(as = "Option<Rfc3339>")]
    pub ended: Option<Timestamp>,
    /// What it has counted so far, by name; at its end, the result.
    pub progress: BTreeMap<String, u64>,
    /// Of `verify`: the first 20 things that are damaged.
    pub problems: Vec<String>,
    /// Why it failed.
    pub error: Option<String>,
}

/// Start a job in the background: gc, verify, rebuild_records or sync_store.
///
/// It is on record: after a restart of the node it runs again, from its beginning.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StartJob {
    /// What it is to do.
    pub kind: JobKind,
    /// For `sync_store`: a directory of a mounted store.
    pub path: Option<String>,
    /// For `gc`: change nothing, just count.
    #[serde(default)]
    pub dry_run: bool,
}

/// The jobs that have not ended, and the last 100 that have; the newest first.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListJobs {}

/// A job with its progress or result.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetJob {
    /// Which.
    pub id: String,
    /// Wait so many milliseconds at most, up to 60,000, until it has ended or is paused.
    pub wait_ms: Option<u64>,
}

/// Pause a job, as soon as it holds nothing that others need.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PauseJob {
    /// Which.
    pub id: String,
}

/// Let a paused job go on.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ResumeJob {
    /// Which.
    pub id: String,
}

/// Stop a job for good. What it has done stays done.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CancelJob {
    /// Which.
    pub id: String,
}
