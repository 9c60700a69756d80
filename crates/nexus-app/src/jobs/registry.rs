//! The registry of a zone's jobs. All jobs are kept in memory, and background jobs are also stored
//! in the zone's settings.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use nexus_api::{Job, JobKind, JobState};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{Clock, Expect, Settings};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::damage::Damage;
use super::record::{PREFIXES, Record, cut, finish, setting_of};
use crate::WeakZone;

const PAGE: usize = 200;
/// The maximum numbers of unfinished and of finished background jobs that administrators started.
/// Other callers share as many unfinished jobs again, and finished undo jobs are counted apart.
const UNENDED_MAX: usize = 32;
const ENDED_MAX: usize = 100;
/// The maximum number of unfinished jobs of one user or agent who is not an administrator.
const UNENDED_OF_ONE_MAX: usize = 8;
/// The maximum number of finished automatic jobs of each task.
const AUTOMATIC_MAX: usize = 5;

/// The current value of a job. The job's task watches the state to learn of a pause or
/// cancellation.
pub(super) type Entry = watch::Sender<Record>;

/// An action that an administrator requests on a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobAction {
    Pause,
    Resume,
    Cancel,
}

#[derive(nexus_macros::SendSync)]
pub(super) struct Registry {
    settings: Arc<dyn Settings>,
    clock: Arc<dyn Clock>,
    /// The zone, once it is being served.
    pub zone: OnceLock<WeakZone>,
    pub damage: Damage,
    /// The jobs by id.
    entries: Mutex<HashMap<String, Entry>>,
    /// Held from a write to the settings until the in-memory entry matches it.
    write_lock: tokio::sync::Mutex<()>,
}

impl Registry {
    pub(super) async fn open(settings: Arc<dyn Settings>, clock: Arc<dyn Clock>) -> Result<Self> {
        let registry = Self {
            damage: Damage::open(Arc::clone(&settings)).await?,
            settings,
            clock,
            zone: OnceLock::new(),
            entries: Mutex::default(),
            write_lock: tokio::sync::Mutex::default(),
        };
        for prefix in PREFIXES {
            registry.load(prefix).await?;
        }
        Ok(registry)
    }

    async fn load(&self, prefix: &str) -> Result<()> {
        let mut page = self.settings.list(prefix, None, PAGE).await?;
        while let Some(last) = page.last() {
            for row in &page {
                let Some(mut record) = Record::decode(&row.value) else {
                    let name = &row.name;
                    tracing::warn!(name, "ignoring a stored job that this version cannot read");
                    continue;
                };
                match record.job.state {
                    JobState::Pausing => record.job.state = JobState::Paused,
                    JobState::Running => record.job.resumed += 1,
                    _ => {}
                }
                self.enter(record);
            }
            page = self.settings.list(prefix, Some(&last.name), PAGE).await?;
        }
        Ok(())
    }

    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Adds a job in memory only.
    pub(super) fn enter(&self, record: Record) -> Entry {
        let (id, entry) = (record.job.id.clone(), Entry::new(record));
        self.entries.lock().insert(id, entry.clone());
        entry
    }

    /// Removes a job that exists only in memory, and notifies its waiters that it has ended.
    pub(super) fn leave(&self, entry: &Entry) {
        let id = entry.borrow().job.id.clone();
        self.entries.lock().remove(&id);
        entry.send_modify(|Record { job, .. }| {
            if !job.state.has_ended() {
                (job.state, job.ended) = (JobState::Cancelled, Some(self.now()));
            }
        });
    }

    /// Stores a job durably, unless an unfinished background job does the same work. Automatic jobs
    /// and the others never exclude each other.
    pub(super) async fn record(&self, new: Record) -> Result<Entry> {
        let _guard = self.write_lock.lock().await;
        let peers = self.unended(|it| {
            it.job.background
                && it.job.automatic == new.job.automatic
                && it.work.is_unprivileged() == new.work.is_unprivileged()
        });
        if let Some(same) = peers
            .iter()
            .find(|it| it.borrow().work.is_same_work(&new.work))
        {
            let same = &same.borrow().job;
            let message = "an unfinished job for the same work already exists; wait for it, resume \
                 it or cancel it";
            return Err(Error::already_exists(message)
                .with("job", &same.id)
                .with("state", same.state.as_str()));
        }
        if peers.len() >= UNENDED_MAX {
            let message = "too many jobs are unfinished; wait for some to finish, or cancel them";
            return Err(Error::limit(message).with("jobs_max", UNENDED_MAX));
        }
        let own = peers
            .iter()
            .filter(|it| it.borrow().job.started_by == new.job.started_by)
            .count();
        if new.work.is_unprivileged() && own >= UNENDED_OF_ONE_MAX {
            let message =
                "too many of your undos and restores are unfinished; wait for one to finish";
            return Err(Error::limit(message).with("jobs_max", UNENDED_OF_ONE_MAX));
        }
        self.store(new.clone()).await?;
        Ok(self.enter(new))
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
            entries.values().map(|it| it.borrow().job.clone()).collect()
        };
        jobs.sort_by_key(|job| Reverse(job.started));
        jobs
    }

    pub(super) fn newest(&self, is_wanted: impl Fn(&Job) -> bool) -> Option<Job> {
        let entries = self.entries.lock();
        let wanted = entries.values().filter(|it| is_wanted(&it.borrow().job));
        let newest = wanted.min_by_key(|it| Reverse(it.borrow().job.started));
        newest.map(|it| it.borrow().job.clone())
    }

    pub(super) fn unended(&self, is_wanted: impl Fn(&Record) -> bool) -> Vec<Entry> {
        let entries = self.entries.lock();
        let unended = entries.values().filter(|entry| {
            let record = entry.borrow();
            !record.job.state.has_ended() && is_wanted(&record)
        });
        unended.cloned().collect()
    }

    pub(super) fn has_unended(&self, is_wanted: impl Fn(&Record) -> bool) -> bool {
        !self.unended(is_wanted).is_empty()
    }

    pub(super) async fn control(&self, entry: &Entry, action: JobAction) -> Result<Job> {
        let _guard = self.write_lock.lock().await;
        let mut record = entry.borrow().clone();
        let state = next_state(&record, action)?;
        if state == record.job.state {
            return Ok(record.job);
        }
        let ended = state.has_ended().then(|| self.now());
        (record.job.state, record.job.ended) = (state, ended);
        if record.job.background {
            self.store(record.clone()).await?;
            if state.has_ended() {
                self.make_room_for(&record.job).await;
            }
        }
        entry.send_modify(|Record { job, .. }| {
            // A job that runs inside a request may have finished in the meantime.
            if !job.state.has_ended() {
                (job.state, job.ended) = (state, ended);
            }
        });
        Ok(record.job)
    }

    /// Stores the cursor and the counters of an unfinished background job.
    pub(super) async fn save(&self, entry: &Entry) -> Result<()> {
        let _guard = self.write_lock.lock().await;
        let record = entry.borrow().clone();
        match record.job.background && !record.job.state.has_ended() {
            true => self.store(record).await,
            false => Ok(()),
        }
    }

    /// Refuses all further actions on a job. Returns false if it was already cancelled.
    pub(super) async fn begin_commit(&self, entry: &Entry) -> bool {
        let _guard = self.write_lock.lock().await;
        entry.send_if_modified(|record| {
            record.is_committing = !record.job.state.has_ended();
            record.is_committing
        })
    }

    /// Ends a background job. After an error, the job is still stored as unfinished.
    pub(super) async fn end(&self, entry: &Entry, failure: Option<&Error>) -> Result<()> {
        let _guard = self.write_lock.lock().await;
        let mut record = entry.borrow().clone();
        if record.job.state.has_ended() {
            return Ok(());
        }
        finish(&mut record.job, failure, self.now());
        record.error_kind = failure.map(Error::kind);
        match failure {
            None => tracing::info!("job succeeded"),
            Some(error) => tracing::warn!(?error, "job failed"),
        }
        let stored = self.store(record.clone()).await;
        self.make_room_for(&record.job).await;
        entry.send_replace(record);
        stored
    }

    /// Removes the oldest finished jobs that `ending` displaces. A failed removal is retried when
    /// the next job ends.
    async fn make_room_for(&self, ending: &Job) {
        let is_undo = |job: &Job| matches!(job.task.as_str(), "undo" | "restore");
        let mut ended = self.list();
        ended.retain(|job| {
            let is_peer = match ending.automatic {
                true => job.automatic && job.task == ending.task,
                false => !job.automatic && job.background && is_undo(job) == is_undo(ending),
            };
            is_peer && job.state.has_ended()
        });
        ended.sort_by_key(|job| Reverse(job.ended));
        let kept = match ending.automatic {
            true => AUTOMATIC_MAX,
            false => ENDED_MAX,
        };
        for job in ended.iter().skip(kept - 1) {
            if let Err(error) = self.remove_stored(job).await {
                return tracing::warn!(
                    ?error,
                    job = job.id,
                    "failed to remove an old job; will retry later"
                );
            }
            self.entries.lock().remove(&job.id);
        }
    }

    /// Returns whether this is an automatic collection that was never paused. Such a job is not
    /// stored, so that it runs on a full disk, and a refused write leads to no commit.
    async fn is_only_in_memory(&self, job: &Job) -> Result<bool> {
        Ok(job.automatic
            && job.task == JobKind::Gc.as_str()
            && job.state != JobState::Pausing
            && self.settings.get(&setting_of(job)).await?.is_none())
    }

    async fn remove_stored(&self, job: &Job) -> Result<()> {
        if !self.is_only_in_memory(job).await? {
            self.settings
                .put(&setting_of(job), None, Expect::Any)
                .await?;
        }
        Ok(())
    }

    async fn store(&self, record: Record) -> Result<()> {
        if self.is_only_in_memory(&record.job).await? {
            return Ok(());
        }
        let (name, value) = (setting_of(&record.job), record.encode());
        self.settings.put(&name, Some(value), Expect::Any).await?;
        Ok(())
    }
}

/// Returns the state that follows an action. An action that is already in effect changes nothing.
fn next_state(record: &Record, action: JobAction) -> Result<JobState> {
    let Job { id, state, .. } = &record.job;
    let refuse = |why| {
        Err(Error::conflict(why)
            .with("job", id)
            .with("state", state.as_str()))
    };
    match (action, state) {
        (JobAction::Cancel, JobState::Cancelled) => Ok(JobState::Cancelled),
        _ if state.has_ended() => refuse("the job has already ended; start a new one"),
        (JobAction::Resume, _) => Ok(JobState::Running),
        _ if record.is_committing => refuse("the job is in its last step; let it finish"),
        (JobAction::Pause, JobState::Paused) => Ok(JobState::Paused),
        (JobAction::Pause, _) => Ok(JobState::Pausing),
        (JobAction::Cancel, _) => Ok(JobState::Cancelled),
    }
}
