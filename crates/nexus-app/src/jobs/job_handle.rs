//! The handle through which a running job reports its progress and learns that it was paused or
//! cancelled.

use std::sync::Arc;

use nexus_api::{Job, JobState};
use nexus_kernel::{Error, Result};
use tokio_util::sync::CancellationToken;

use super::registry::{Entry, Registry, cut, finish};

const PROBLEMS_MAX: usize = 20;

/// Lets running work report progress, and be paused or cancelled. The default value does nothing,
/// and is used on a server without jobs.
#[derive(Default)]
pub(crate) struct JobHandle(Option<Listed>);

struct Listed {
    registry: Arc<Registry>,
    entry: Entry,
    /// Interrupts a pause, so that a paused request cannot delay shutdown.
    closing: CancellationToken,
}

impl JobHandle {
    pub(super) fn new(registry: Arc<Registry>, entry: Entry, closing: CancellationToken) -> Self {
        Self(Some(Listed {
            registry,
            entry,
            closing,
        }))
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
        let Some(Listed { entry, .. }) = &self.0 else {
            return work.await;
        };
        tokio::select! {
            biased;
            () = reach(entry, |state| state == JobState::Cancelled) => {
                let message = "an administrator cancelled this job; the work that it had already \
                     done is not reverted";
                Err(Error::conflict(message).with("job", &entry.borrow().id).outcome_unknown())
            }
            outcome = work => outcome,
        }
    }

    /// Records the outcome of a job that runs inside a request. Does nothing for a background job.
    pub(super) fn finish(&self, failure: Option<&Error>) {
        if let Some(Listed {
            registry, entry, ..
        }) = &self.0
        {
            entry.send_modify(|job| {
                if !job.background && !job.state.has_ended() {
                    finish(job, failure, registry.now());
                }
            });
        }
    }

    /// Waits while the job is paused. Call this only where the job holds nothing that other work
    /// needs.
    pub(super) async fn wait_while_paused(&self) -> Result<()> {
        let Some(Listed { entry, closing, .. }) = &self.0 else {
            return Ok(());
        };
        loop {
            entry.send_if_modified(|job| {
                let pauses = job.state == JobState::Pausing;
                if pauses {
                    job.state = JobState::Paused;
                }
                pauses
            });
            if entry.borrow().state != JobState::Paused {
                return Ok(());
            }
            let goes_on = reach(entry, |state| state != JobState::Paused);
            closing.run_until_cancelled(goes_on).await.ok_or_else(|| {
                Error::unavailable("the node is stopping; retry when it has restarted")
            })?;
        }
    }

    pub(super) fn count(&self, counts: &[(&str, u64)]) {
        self.note(|job| {
            let named = counts
                .iter()
                .map(|(name, count)| ((*name).to_owned(), *count));
            job.progress.extend(named);
        });
    }

    pub(super) fn found(&self, problem: &str) {
        self.note(|job| {
            if job.problems.len() < PROBLEMS_MAX {
                job.problems.push(cut(problem).to_owned());
            }
        });
    }

    /// Resets the progress recorded before a restart.
    pub(super) fn begin(&self) {
        self.note(|job| {
            job.progress.clear();
            job.problems.clear();
        });
    }

    /// Updates the job without waking its waiters, which wait only for changes of state.
    fn note(&self, change: impl FnOnce(&mut Job)) {
        if let Some(Listed { entry, .. }) = &self.0 {
            entry.send_if_modified(|job| {
                change(job);
                false
            });
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let is_on_record = self.entry.borrow().background;
        if !is_on_record {
            self.registry.leave(&self.entry);
        }
    }
}

async fn reach(entry: &Entry, wanted: fn(JobState) -> bool) {
    // The wait fails only if there is no sender, and `entry` is a sender.
    _ = entry.subscribe().wait_for(|job| wanted(job.state)).await;
}
