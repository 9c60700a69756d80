//! Which jobs there are: in memory, and those of the background in the zone's settings too.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use nexus_api::{Job, JobKind, JobState};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{Clock, Expect, Settings};
use parking_lot::Mutex;
use tokio::sync::watch;

/// Before the id, in the name of a setting whose value is the job as JSON.
const PREFIX: &str = "jobs/";
const PAGE: usize = 200;
/// Of the background: most that have not ended, and most that have.
const UNENDED_MAX: usize = 32;
const ENDED_MAX: usize = 100;
/// So that a list of all fits into one message.
const TEXT_BYTES_MAX: usize = 500;

/// A job as it is now. Its state also tells its work what to do.
pub(super) type Entry = watch::Sender<Job>;

/// What an administrator wants of a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wish {
    Pause,
    Resume,
    Cancel,
}

pub(super) struct Book {
    settings: Arc<dyn Settings>,
    clock: Arc<dyn Clock>,
    /// By id.
    entries: Mutex<HashMap<String, Entry>>,
    /// Held from a write of the settings until memory says the same.
    turn: tokio::sync::Mutex<()>,
}

impl Book {
    pub(super) async fn open(settings: Arc<dyn Settings>, clock: Arc<dyn Clock>) -> Result<Self> {
        let book = Self {
            settings,
            clock,
            entries: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        };
        let mut page = book.settings.list(PREFIX, None, PAGE).await?;
        while let Some(last) = page.last() {
            for row in &page {
                match serde_json::from_slice::<Job>(&row.value) {
                    Ok(mut job) => {
                        if job.state == JobState::Pausing {
                            job.state = JobState::Paused;
                        }
                        book.enter(job);
                    }
                    Err(error) => {
                        let name = &row.name;
                        tracing::warn!(%error, name, "this version cannot read a job, and leaves it alone");
                    }
                }
            }
            page = book.settings.list(PREFIX, Some(&last.name), PAGE).await?;
        }
        Ok(book)
    }

    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// In memory only.
    pub(super) fn enter(&self, job: Job) -> Entry {
        let (id, entry) = (job.id.clone(), Entry::new(job));
        self.entries.lock().insert(id, entry.clone());
        entry
    }

    /// Takes out what is in memory only, and tells those who wait for it that it is over.
    pub(super) fn leave(&self, entry: &Entry) {
        let id = entry.borrow().id.clone();
        self.entries.lock().remove(&id);
        entry.send_modify(|job| {
            if !job.state.has_ended() {
                (job.state, job.ended) = (JobState::Cancelled, Some(self.now()));
            }
        });
    }

    /// Durably, unless the same work is on record and has not ended.
    pub(super) async fn record(&self, job: Job) -> Result<Entry> {
        let _turn = self.turn.lock().await;
        let mut unended = self.list();
        unended.retain(|other| other.background && !other.state.has_ended());
        let work = (job.kind, &job.path, job.dry_run);
        let same = unended
            .iter()
            .find(|other| (other.kind, &other.path, other.dry_run) == work);
        if let Some(same) = same {
            let message =
                "a job for this work is there already; wait for it, or resume or cancel it";
            return Err(Error::already_exists(message)
                .with("job", &same.id)
                .with("state", same.state.as_str()));
        }
        if unended.len() >= UNENDED_MAX {
            let message = "too many jobs have not ended; wait for some, or cancel them";
            return Err(Error::limit(message).with("jobs_max", UNENDED_MAX));
        }
        self.store(&job).await?;
        Ok(self.enter(job))
    }

    pub(super) fn find(&self, id: &str) -> Result<Entry> {
        self.entries.lock().get(id).cloned().ok_or_else(|| {
            Error::not_found("there is no such job; `nexus jobs list` tells which there are")
                .with("job", cut(id).escape_debug())
        })
    }

    /// The newest first.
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

    pub(super) async fn steer(&self, id: &str, wish: Wish) -> Result<Job> {
        let _turn = self.turn.lock().await;
        let entry = self.find(id)?;
        let mut job = entry.borrow().clone();
        let state = next_state(&job, wish)?;
        if state == job.state {
            return Ok(job);
        }
        let ended = state.has_ended().then(|| self.now());
        (job.state, job.ended) = (state, ended);
        if job.background {
            self.store(&job).await?;
        }
        entry.send_modify(|job| {
            // A request may have finished its own work meanwhile.
            if !job.state.has_ended() {
                (job.state, job.ended) = (state, ended);
            }
        });
        if job.background && state.has_ended() {
            self.forget_beyond(ENDED_MAX).await;
        }
        Ok(job)
    }

    /// Puts on record what came of a job in the background.
    pub(super) async fn end(&self, entry: &Entry, outcome: Result<()>) {
        let _turn = self.turn.lock().await;
        let mut job = entry.borrow().clone();
        if job.state.has_ended() {
            return;
        }
        finish(&mut job, outcome.as_ref().err(), self.now());
        match &outcome {
            Ok(()) => tracing::info!("a job has succeeded"),
            Err(error) => tracing::warn!(?error, "a job has failed"),
        }
        if let Err(error) = self.store(&job).await {
            tracing::warn!(
                ?error,
                "the end of a job is not on record; it runs again when the zone is opened next"
            );
        }
        self.forget_beyond(ENDED_MAX - 1).await;
        entry.send_replace(job);
    }

    /// Keeps so many of those that ended last. What cannot be removed is tried again at the next end.
    async fn forget_beyond(&self, kept: usize) {
        let mut ended = self.list();
        ended.retain(|job| job.background && job.state.has_ended());
        ended.sort_by_key(|job| Reverse(job.ended));
        for job in ended.iter().skip(kept) {
            if let Err(error) = self.settings.put(&name(job), None, Expect::Any).await {
                return tracing::warn!(?error, job = job.id, "an old job stays on record for now");
            }
            self.entries.lock().remove(&job.id);
        }
    }

    async fn store(&self, job: &Job) -> Result<()> {
        let value = serde_json::to_vec(job).expect("a job is plain data");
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

/// Ends a job that nobody has cancelled.
pub(super) fn finish(job: &mut Job, failure: Option<&Error>, now: Timestamp) {
    job.state = match failure {
        Some(_) => JobState::Failed,
        None => JobState::Succeeded,
    };
    job.error = failure.map(|error| cut(&error.to_string()).to_owned());
    job.ended = Some(now);
}

/// As much of a text as a job keeps.
pub(super) fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// A wish that holds already changes nothing.
fn next_state(job: &Job, wish: Wish) -> Result<JobState> {
    match (wish, job.state) {
        (Wish::Cancel, JobState::Cancelled) => Ok(JobState::Cancelled),
        (_, state) if state.has_ended() => Err(Error::conflict("the job has ended; start another")
            .with("job", &job.id)
            .with("state", state.as_str())),
        (Wish::Resume, _) => Ok(JobState::Running),
        _ if job.kind == JobKind::RebuildRecords => Err(Error::unsupported(
            "a rebuild can be neither paused nor cancelled, as questions in SQL wait for it; let it end",
        )
        .with("job", &job.id)),
        (Wish::Pause, JobState::Paused) => Ok(JobState::Paused),
        (Wish::Pause, _) => Ok(JobState::Pausing),
        (Wish::Cancel, _) => Ok(JobState::Cancelled),
    }
}
