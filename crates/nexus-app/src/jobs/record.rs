//! The stored form of a job: a zone setting whose value is JSON. Settings have no history and are
//! not in the operation log, so a checkpoint only overwrites one row.

use std::sync::Arc;

use bytes::Bytes;
use nexus_api::{Job, JobState, StartJob, UndoReport, ask};
use nexus_kernel::{Error, Kind, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Task;
use super::owner::JobOwner;

/// The name of a job's setting is one of these prefixes and the job's id. Earlier releases read the
/// first prefix and go by the job's kind, so the second has the jobs that they would misread.
pub(super) const PREFIXES: [&str; 2] = ["jobs/", "tasks/"];
/// Texts are truncated to this length so that a list of all jobs fits in one message.
const TEXT_BYTES_MAX: usize = 500;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Record {
    #[serde(flatten)]
    pub job: Job,
    pub work: Task,
    pub owner: JobOwner,
    /// The position from which the work resumes. Only the task interprets it.
    pub cursor: Option<Value>,
    /// Whether the job has begun a last step that cannot be stopped or repeated.
    #[serde(skip)]
    pub is_committing: bool,
    /// The report of an undo. It is not stored, because it names files.
    #[serde(skip)]
    pub report: Option<Arc<UndoReport>>,
    /// The kind of error with which the job failed.
    #[serde(skip)]
    pub error_kind: Option<Kind>,
}

impl Record {
    pub(super) fn new(job: Job, work: Task) -> Self {
        Self {
            job,
            work,
            owner: JobOwner::System,
            cursor: None,
            is_committing: false,
            report: None,
            error_kind: None,
        }
    }

    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let mut job: Job = serde_json::from_slice(value).ok()?;
        if !job.task.is_empty() {
            return serde_json::from_slice(value).ok();
        }
        // An earlier release stored this job, without an owner or a cursor.
        let (kind, path, dry_run) = (job.kind, job.path.clone(), job.dry_run);
        job.task = kind.as_str().into();
        let work = ask!(StartJob {
            kind,
            path,
            dry_run
        })
        .try_into();
        Some(Self::new(job, work.ok()?))
    }

    pub(super) fn encode(mut self) -> Bytes {
        // A cursor may contain a file's name, which must not outlast the job.
        self.cursor.take_if(|_| self.job.state.has_ended());
        if let Task::Undo(undo) = &mut self.work {
            undo.prepare_to_store(&mut self.job);
        }
        serde_json::to_vec(&self)
            .expect("a job always serialises to JSON")
            .into()
    }
}

pub(super) fn setting_of(job: &Job) -> String {
    let is_new = job.automatic || job.task != job.kind.as_str();
    format!("{}{}", PREFIXES[usize::from(is_new)], job.id)
}

/// Marks a job that was not cancelled as succeeded or failed.
pub(super) fn finish(job: &mut Job, failure: Option<&Error>, now: Timestamp) {
    job.state = match failure {
        Some(_) => JobState::Failed,
        None => JobState::Succeeded,
    };
    job.error = failure.map(|error| cut(&error.to_string()).to_owned());
    job.ended = Some(now);
}

/// Truncates a text to the length that a job stores.
pub(super) fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_of_an_earlier_release_is_read_and_keeps_its_setting() {
        let stored = br#"{"id":"3f9c2a71b0de","kind":"gc","dry_run":true,"background":true,
            "state":"paused","started_by":"user:admin","started":"2026-01-01T00:00:00Z",
            "progress":{},"problems":[]}"#;
        let again = Record::decode(&Record::decode(stored).unwrap().encode()).unwrap();
        assert!(again.work == Task::Gc { dry_run: true });
        assert_eq!(setting_of(&again.job), "jobs/3f9c2a71b0de");
    }
}
