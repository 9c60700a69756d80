//! The registry of a zone's jobs. All jobs are kept in memory, and background jobs are also stored
//! in the zone's settings.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use nexus_api::{Job, JobKind, JobState};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{Clock, Expect, Settings};
use parking_lot::Mutex;
use tokio::sync::watch;

/// A stored job is a setting whose name is this prefix and the job id, and whose value is JSON.
const PREFIX: &str = "jobs/";
const PAGE: usize = 200;
/// The maximum numbers of unfinished and of finished background jobs.
const UNENDED_MAX: usize = 32;
const ENDED_MAX: usize = 100;
/// Texts are truncated to this length so that a list of all jobs fits in one message.
const TEXT_BYTES_MAX: usize = 500;

/// The current value of a job. The job's task watches the state to learn of a pause or
/// cancellation.
pub(super) type Entry = watch::Sender<Job>;

/// An action that an administrator requests on a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobAction {
    Pause,
    Resume,
    Cancel,
}

pub(super) struct Registry {
    settings: Arc<dyn Settings>,
    clock: Arc<dyn Clock>,
    /// The jobs by id.
    entries: Mutex<HashMap<String, Entry>>,
    /// Held from a write to the settings until the in-memory entry matches it.
    write_lock: tokio::sync::Mutex<()>,
}

impl Registry {
    pub(super) async fn open(settings: Arc<dyn Settings>, clock: Arc<dyn Clock>) -> Result<Self> {
        let registry = Self {
            settings,
            clock,
            entries: Mutex::default(),
            write_lock: tokio::sync::Mutex::default(),
        };
        let mut page = registry.settings.list(PREFIX, None, PAGE).await?;
        while let Some(last) = page.last() {
            for row in &page {
                match serde_json::from_slice::<Job>(&row.value) {
                    Ok(mut job) => {
                        if job.state == JobState::Pausing {
                            job.state = JobState::Paused;
                        }
                        registry.enter(job);
                    }
                    Err(error) => {
                        let name = &row.name;
                        tracing::warn!(%error, name, "ignoring a stored job that this version \
                             cannot read");
                    }
                }
            }
            page = registry
                .settings
                .list(PREFIX, Some(&last.name), PAGE)
                .await?;
        }
        Ok(registry)
    }

    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Adds a job in memory only.
    pub(super) fn enter(&self, job: Job) -> Entry {
        let (id, entry) = (job.id.clone(), Entry::new(job));
        self.entries.lock().insert(id, entry.clone());
        entry
    }

    /// Removes a job that exists only in memory, and notifies its waiters that it has ended.
    pub(super) fn leave(&self, entry: &Entry) {
        let id = entry.borrow().id.clone();
        self.entries.lock().remove(&id);
        entry.send_modify(|job| {
            if !job.state.has_ended() {
                (job.state, job.ended) = (JobState::Cancelled, Some(self.now()));
            }
        });
    }

    /// Stores a job durably, unless an unfinished background job does the same work.
    pub(super) async fn record(&self, job: Job) -> Result<Entry> {
        let _guard = self.write_lock.lock().await;
        let mut unended = self.list();
        unended.retain(|other| other.background && !other.state.has_ended());
        let work = (job.kind, &job.path, job.dry_run);
        let same = unended
            .iter()
            .find(|other| (other.kind, &other.path, other.dry_run) == work);
        if let Some(same) = same {
            let message = "an unfinished job for the same work already exists; wait for it, resume \
                 it or cancel it";
            return Err(Error::already_exists(message)
                .with("job", &same.id)
                .with("state", same.state.as_str()));
        }
        if unended.len() >= UNENDED_MAX {
            let message = "too many jobs are unfinished; wait for some to finish, or cancel them";
            return Err(Error::limit(message).with("jobs_max", UNENDED_MAX));
        }
        self.store(&job).await?;
        Ok(self.enter(job))
    }

    pub(super) fn find(&self, id: &str) -> Result<Entry> {
        self.entries.lock().get(id).cloned().ok_or_else(|| {
            Error::not_found("there is no such job; `nexus jobs list` shows the existing jobs")
                .with("job", cut(id).escape_debug())
        })
    }

    /// Returns all jobs, newest first.
    pub(super) fn list(&self) -> Vec<Job> {
        let mut jobs: Vec<Job> = {
            let entries = self.entries.lock();
            entries
                .values()
                .map(|entry| entry.borrow().clone())
                .collect()
        };
        jobs.sort_by_key(|job| Reverse(job.started));
        jobs
    }

    pub(super) fn unended(&self) -> Vec<Entry> {
        let entries = self.entries.lock();
        let unended = entries
            .values()
            .filter(|entry| !entry.borrow().state.has_ended());
        unended.cloned().collect()
    }

    pub(super) async fn control(&self, id: &str, action: JobAction) -> Result<Job> {
        let _guard = self.write_lock.lock().await;
        let entry = self.find(id)?;
        let mut job = entry.borrow().clone();
        let state = next_state(&job, action)?;
        if state == job.state {
            return Ok(job);
        }
        let ended = state.has_ended().then(|| self.now());
        (job.state, job.ended) = (state, ended);
        if job.background {
            self.store(&job).await?;
        }
        entry.send_modify(|job| {
            // A job that runs inside a request may have finished in the meantime.
            if !job.state.has_ended() {
                (job.state, job.ended) = (state, ended);
            }
        });
        if job.background && state.has_ended() {
            self.forget_beyond(ENDED_MAX).await;
        }
        Ok(job)
    }

    /// Stores the outcome of a background job.
    pub(super) async fn end(&self, entry: &Entry, outcome: Result<()>) {
        let _guard = self.write_lock.lock().await;
        let mut job = entry.borrow().clone();
        if job.state.has_ended() {
            return;
        }
        finish(&mut job, outcome.as_ref().err(), self.now());
        match &outcome {
            Ok(()) => tracing::info!("job succeeded"),
            Err(error) => tracing::warn!(?error, "job failed"),
        }
        if let Err(error) = self.store(&job).await {
            tracing::warn!(
                ?error,
                "failed to store the outcome of a job; the job will run again when the \
                 zone is next opened"
            );
        }
        self.forget_beyond(ENDED_MAX - 1).await;
        entry.send_replace(job);
    }

    /// Removes all finished background jobs but the `kept` most recent. A failed removal is retried
    /// when the next job ends.
    async fn forget_beyond(&self, kept: usize) {
        let mut ended = self.list();
        ended.retain(|job| job.background && job.state.has_ended());
        ended.sort_by_key(|job| Reverse(job.ended));
        for job in ended.iter().skip(kept) {
            if let Err(error) = self.settings.put(&name(job), None, Expect::Any).await {
                return tracing::warn!(
                    ?error,
                    job = job.id,
                    "failed to remove an old job; will retry later"
                );
            }
            self.entries.lock().remove(&job.id);
        }
    }

    async fn store(&self, job: &Job) -> Result<()> {
        let value = serde_json::to_vec(job).expect("a job always serialises to JSON");
        let name = name(job);
        self.settings
            .put(&name, Some(value.into()), Expect::Any)
            .await
            .map(drop)
    }
}

fn name(job: &Job) -> String {
    format!("{PREFIX}{}", job.id)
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

/// Returns the state that follows an action. An action that is already in effect changes nothing.
fn next_state(job: &Job, action: JobAction) -> Result<JobState> {
    match (action, job.state) {
        (JobAction::Cancel, JobState::Cancelled) => Ok(JobState::Cancelled),
        (_, state) if state.has_ended() => Err(Error::conflict(
            "the job has already ended; start a new one",
        )
        .with("job", &job.id)
        .with("state", state.as_str())),
        (JobAction::Resume, _) => Ok(JobState::Running),
        _ if job.kind == JobKind::RebuildRecords => Err(Error::unsupported(
            "a rebuild cannot be paused or cancelled, because SQL queries wait for it; \
             let it finish",
        )
        .with("job", &job.id)),
        (JobAction::Pause, JobState::Paused) => Ok(JobState::Paused),
        (JobAction::Pause, _) => Ok(JobState::Pausing),
        (JobAction::Cancel, _) => Ok(JobState::Cancelled),
    }
}
