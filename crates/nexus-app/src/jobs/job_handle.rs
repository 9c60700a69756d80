//! The handle through which a running job records its progress and learns that it was paused or
//! cancelled.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::JobState;
use nexus_fs::Session;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::record::{Record, cut, finish};
use super::registry::{Entry, Registry};
use crate::ServedZone;
use crate::errors::stopping;

const PROBLEMS_MAX: usize = 20;
/// How often a running job stores its cursor and checks its owner's rights.
const SAVE_EVERY: Duration = Duration::from_secs(2);
/// Automatic jobs run slowly and for a long time, so a crash costs them little.
const SAVE_AUTOMATIC_EVERY: Duration = Duration::from_secs(30);

/// Lets running work record progress, and be paused or cancelled. The default value does nothing,
/// and is used on a server without jobs.
#[derive(Clone, Default)]
pub(crate) struct JobHandle(Option<Arc<Listed>>);

struct Listed {
    registry: Arc<Registry>,
    entry: Entry,
    /// Interrupts a pause, so that a paused job cannot delay shutdown.
    closing: CancellationToken,
    saved: Mutex<Instant>,
}

impl JobHandle {
    pub(super) fn new(registry: Arc<Registry>, entry: Entry, closing: CancellationToken) -> Self {
        let saved = Mutex::new(Instant::now());
        Self(Some(Arc::new(Listed {
            registry,
            entry,
            closing,
            saved,
        })))
    }

    /// Returns the job's zone. Holding it keeps the zone's services alive.
    pub(super) fn zone(&self) -> Result<ServedZone> {
        let zone = self
            .0
            .as_ref()
            .and_then(|it| it.registry.zone.get()?.upgrade());
        zone.ok_or_else(stopping)
    }

    /// Returns a `Session` with the current rights of the job's owner.
    pub(super) async fn files(&self) -> Result<Session> {
        let owner = self
            .read(|it| Some(it.owner.clone()))
            .ok_or_else(stopping)?;
        let needs_admin = self.read(|it| it.work.as_undo().is_none());
        owner.files(&self.zone()?, needs_admin).await
    }

    pub(super) fn is_automatic(&self) -> bool {
        self.read(|it| it.job.automatic)
    }

    pub(super) fn is_pausing(&self) -> bool {
        self.read(|it| it.job.state == JobState::Pausing)
    }

    /// Returns whether the job is stored and unfinished, so that it may run again.
    pub(crate) fn may_resume(&self) -> bool {
        self.read(|it| it.job.background && !it.job.state.has_ended() && !it.is_committing)
    }

    /// Runs the work of a request, and reports the outcome to the job's waiters.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let outcome = self.unless_cancelled(work).await;
        self.finish(outcome.as_ref().err());
        outcome
    }

    /// Runs `work` until the job is cancelled. Cancellation drops the future, as a client's
    /// disconnection does.
    pub(super) async fn unless_cancelled<T>(
        &self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        tokio::select! {
            biased;
            () = self.reach(|state| state == JobState::Cancelled) => Err(self.cancelled()),
            outcome = work => outcome,
        }
    }

    fn cancelled(&self) -> Error {
        let message = "an administrator cancelled this job; the work that it had already done is \
             not reverted";
        let id = self.read(|it| it.job.id.clone());
        Error::conflict(message).with("job", id).outcome_unknown()
    }

    /// Records the outcome of a job that runs inside a request. Does nothing for a background job.
    pub(super) fn finish(&self, failure: Option<&Error>) {
        if let Some(listed) = &self.0 {
            listed.entry.send_modify(|Record { job, .. }| {
                if !job.background && !job.state.has_ended() {
                    finish(job, failure, listed.registry.now());
                }
            });
        }
    }

    /// Returns the position of the last checkpoint, or `None` if the work must start from its
    /// beginning.
    pub(crate) fn cursor<T: DeserializeOwned>(&self) -> Option<T> {
        self.read(|it| T::deserialize(it.cursor.as_ref()?).ok())
    }

    fn set_cursor(&self, cursor: &impl Serialize) {
        let cursor = serde_json::to_value(cursor).expect("a cursor is plain data");
        self.note(|it| (it.cursor, it.job.error) = (Some(cursor), None));
    }

    /// Stores the position at once.
    pub(crate) async fn save(&self, cursor: &(impl Serialize + Sync)) -> Result<()> {
        self.set_cursor(cursor);
        match &self.0 {
            Some(listed) => listed.registry.save(&listed.entry).await,
            None => Ok(()),
        }
    }

    /// Notes the position from which the work can resume, and waits while the job is paused. Call
    /// this only where the job holds nothing that other work needs.
    pub(super) async fn checkpoint(&self, cursor: &(impl Serialize + Sync)) -> Result<()> {
        self.set_cursor(cursor);
        self.proceed().await
    }

    /// Works like [`checkpoint`](Self::checkpoint), at an unchanged position.
    pub(super) async fn proceed(&self) -> Result<()> {
        let Some(listed) = &self.0 else {
            return Ok(());
        };
        let every = match self.is_automatic() {
            true => SAVE_AUTOMATIC_EVERY,
            false => SAVE_EVERY,
        };
        if !self.is_pausing() && listed.saved.lock().elapsed() < every {
            return Ok(());
        }
        // The job continues, because it may be what frees a full disk.
        if let Err(error) = listed.registry.save(&listed.entry).await {
            tracing::warn!(?error, "failed to store the progress of a job; will retry");
        }
        self.wait_while_paused().await?;
        *listed.saved.lock() = Instant::now();
        self.files().await.map(drop)
    }

    /// Checks that the job may take a last step that cannot be undone. The job can then no longer be
    /// paused or cancelled.
    pub(crate) async fn begin_commit(&self) -> Result<()> {
        let Some(listed) = &self.0 else {
            return Ok(());
        };
        self.wait_while_paused().await?;
        self.files().await?;
        match listed.registry.begin_commit(&listed.entry).await {
            true => Ok(()),
            false => Err(self.cancelled()),
        }
    }

    pub(super) async fn wait_while_paused(&self) -> Result<()> {
        let Some(Listed { entry, closing, .. }) = self.0.as_deref() else {
            return Ok(());
        };
        loop {
            entry.send_if_modified(|Record { job, .. }| {
                let pauses = job.state == JobState::Pausing;
                if pauses {
                    job.state = JobState::Paused;
                }
                pauses
            });
            if entry.borrow().job.state != JobState::Paused {
                return Ok(());
            }
            let resumed = self.reach(|state| state != JobState::Paused);
            closing
                .run_until_cancelled(resumed)
                .await
                .ok_or_else(stopping)?;
        }
    }

    pub(super) async fn reach(&self, wanted: fn(JobState) -> bool) {
        let Some(Listed { entry, .. }) = self.0.as_deref() else {
            return std::future::pending().await;
        };
        // The wait fails only if there is no sender, and `entry` is a sender.
        _ = entry.subscribe().wait_for(|it| wanted(it.job.state)).await;
    }

    /// Sets counters. They are stored with the cursor.
    pub(crate) fn count(&self, counts: &[(&str, u64)]) {
        let named = counts
            .iter()
            .map(|(name, count)| ((*name).to_owned(), *count));
        self.note(|it| it.job.progress.extend(named));
    }

    pub(super) fn counted(&self, name: &str) -> u64 {
        self.read(|it| it.job.progress.get(name).copied().unwrap_or(0))
    }

    /// Lists a problem, unless the job had already found it before it was interrupted.
    pub(super) fn found(&self, problem: &str) {
        let problem = cut(problem).to_owned();
        self.note(|Record { job, .. }| {
            if job.problems.len() < PROBLEMS_MAX && !job.problems.contains(&problem) {
                job.problems.push(problem);
            }
        });
    }

    pub(crate) fn is_listed(&self) -> bool {
        self.0.is_some()
    }

    /// Records that this verification has found damage, or has ended without finding any.
    pub(super) async fn note_damage(&self, is_found: bool) {
        let Some(Listed { registry, .. }) = self.0.as_deref() else {
            return;
        };
        match is_found {
            true => registry.damage.note_found(registry.now()).await,
            false => {
                registry
                    .damage
                    .note_clean(self.read(|it| it.job.started))
                    .await;
            }
        }
    }

    pub(super) fn read<T: Default>(&self, look: impl FnOnce(&Record) -> T) -> T {
        self.0
            .as_ref()
            .map_or_else(T::default, |it| look(&it.entry.borrow()))
    }

    /// Updates the job without waking its waiters, which wait only for changes of state.
    pub(super) fn note(&self, change: impl FnOnce(&mut Record)) {
        if let Some(listed) = &self.0 {
            listed.entry.send_if_modified(|record| {
                change(record);
                false
            });
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let is_stored = self.entry.borrow().job.background;
        if !is_stored {
            self.registry.leave(&self.entry);
        }
    }
}
