//! Requests that start, inspect, pause and cancel a node's long-running maintenance jobs.

use std::collections::BTreeMap;

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "jobs":
    StartJob => Job: "start_job", Post "/api/v2/jobs", "Jobs/Start", for_admins [Zone; Stays];
    StartImport => Job:
        "start_import", Post "/api/v2/jobs/import", "Jobs/StartImport", for_admins [Zone; Stays];
    ListJobs => Vec<Job>: "list_jobs", Get "/api/v2/jobs", "Jobs/List", for_admins [Zone; Stays];
    GetJob => Job: "job", Get "/api/v2/jobs/{id}", "Jobs/Get", for_admins [Zone; Stays];
    PauseJob => Job:
        "pause_job", Post "/api/v2/jobs/{id}/pause", "Jobs/Pause", for_admins, with_query [Zone; Stays];
    ResumeJob => Job:
        "resume_job", Post "/api/v2/jobs/{id}/resume", "Jobs/Resume", for_admins, with_query [Zone; Stays];
    CancelJob => Job:
        "cancel_job", Post "/api/v2/jobs/{id}/cancel", "Jobs/Cancel", for_admins, with_query [Zone; Stays];
}

/// The kind of work that a job does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum JobKind {
    /// Reads all stored data and checks it against its hashes.
    #[default]
    Verify,
    /// Removes history that retention policies no longer keep, and unreferenced content.
    Gc,
    /// Rebuilds the SQL tables.
    RebuildRecords,
    /// Scans an attached store for changes made by other programs.
    SyncStore,
}

impl JobKind {
    /// Returns the name used in JSON.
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

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum JobState {
    /// The job is running.
    Running,
    /// A pause was requested. The job continues until it holds no resources that other work needs.
    Pausing,
    /// The job is waiting to be resumed.
    Paused,
    /// The job has finished all of its work.
    Succeeded,
    /// The job could not continue, or found damage.
    Failed,
    /// The job was cancelled. Work that it had completed is not reverted.
    Cancelled,
}

impl JobState {
    /// Returns the name used in JSON.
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

    /// Returns whether this is a final state.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::Cancelled)
    }
}

/// A long-running maintenance job on a node.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Job {
    /// The id of the job.
    pub id: String,
    /// The kind of job. For a task that is not a kind, this is the closest kind.
    pub kind: JobKind,
    /// What the job does: the name of its kind, or `import`, `scrub`, `compact`, `undo` or `restore`.
    /// Later releases may add tasks, and earlier releases leave this empty.
    #[serde(default)]
    pub task: String,
    /// For `sync_store`, the directory that is scanned.
    pub path: Option<String>,
    /// For `import`, the zone that is restored.
    pub zone: Option<String>,
    /// For `gc`, whether the job only counts what it would remove.
    pub dry_run: bool,
    /// Whether the work was started as a background job, whose record is stored. Other work is
    /// listed only while it runs.
    pub background: bool,
    /// Whether the node started the job by itself.
    #[serde(default)]
    pub automatic: bool,
    /// The state of the job.
    pub state: JobState,
    /// The principal that started the job.
    pub started_by: String,
    /// When the job started.
    #[serde_as(as = "Rfc3339")]
    pub started: Timestamp,
    /// When the job ended.
    #[serde_as(as = "Option<Rfc3339>")]
    pub ended: Option<Timestamp>,
    /// How often the running job was resumed after a restart, a failover or a move of its zone.
    #[serde(default)]
    pub resumed: u64,
    /// The job's counters, by name. When the job has ended, they are its result.
    pub progress: BTreeMap<String, u64>,
    /// The first 20 problems that a verification or an import found.
    pub problems: Vec<String>,
    /// Why the job failed, or why it is being retried.
    pub error: Option<String>,
}

/// Start a background job: gc, verify, rebuild_records or sync_store.
///
/// The job is stored. After a restart or a failover, it resumes from its last checkpoint.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StartJob {
    /// The kind of job.
    pub kind: JobKind,
    /// For `sync_store`, a directory in an attached store.
    pub path: Option<String>,
    /// For `gc`, count what would be removed without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// Start a background job that restores one zone from a backup in a bucket.
///
/// Only administrators of the root zone may send this request. The job belongs to the root zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StartImport {
    /// The name of the zone to restore.
    pub name: String,
    /// The URL of the bucket. Defaults to the bucket that holds the node's file contents.
    pub destination: Option<String>,
    /// The number of the backup. By default, the newest.
    pub id: Option<u64>,
    /// Replace the zone if it exists. Its changes since the backup are lost.
    #[serde(default)]
    pub replace: bool,
    /// Replace the zone even if the backup is from another node or cluster.
    #[serde(default)]
    pub foreign: bool,
}

/// List all unfinished jobs and the last 100 finished ones, newest first.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListJobs {}

/// Show the progress or result of a job.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetJob {
    /// The id of the job.
    pub id: String,
    /// How long to wait, in milliseconds, for the job to end or pause. At most 60,000.
    pub wait_ms: Option<u64>,
}

/// Pause a job as soon as it holds no resources that other work needs.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PauseJob {
    /// The id of the job.
    pub id: String,
}

/// Resume a paused job.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ResumeJob {
    /// The id of the job.
    pub id: String,
}

/// Cancel a job. Work that it has completed is not reverted.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CancelJob {
    /// The id of the job.
    pub id: String,
}
