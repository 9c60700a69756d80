//! A job as its work sees it.

use std::sync::Arc;

use nexus_api::{Job, JobState};
use nexus_kernel::{Error, Result};
use tokio_util::sync::CancellationToken;

use super::book::{Book, Entry, cut, finish};

const PROBLEMS_MAX: usize = 20;

/// By which work tells how far it is, and is paused and cancelled. The default is of a server without jobs.
#[derive(Default)]
pub(crate) struct Ticket(Option<Listed>);

struct Listed {
    book: Arc<Book>,
    entry: Entry,
    /// Ends a pause, so that no request holds up a shutdown by one.
    closing: CancellationToken,
}

impl Ticket {
    pub(super) fn new(book: Arc<Book>, entry: Entry, closing: CancellationToken) -> Self {
        Self(Some(Listed {
            book,
            entry,
            closing,
        }))
    }

    /// Does the work of a request, and tells those who wait for the job what came of it.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let outcome = self.unless_cancelled(work).await;
        self.finish(outcome.as_ref().err());
        outcome
    }

    /// Work that is cancelled is dropped, as that of a request is whose client has gone.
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
                let message = "an administrator has cancelled this work; what it had done stays done";
                Err(Error::conflict(message).with("job", &entry.borrow().id).outcome_unknown())
            }
            outcome = work => outcome,
        }
    }

    /// Of what is not on record.
    pub(super) fn finish(&self, failure: Option<&Error>) {
        if let Some(Listed { book, entry, .. }) = &self.0 {
            entry.send_modify(|job| {
                if !job.background && !job.state.has_ended() {
                    finish(job, failure, book.now());
                }
            });
        }
    }

    /// For where the work holds nothing that others need: waits while the job is paused.
    pub(super) async fn rest(&self) -> Result<()> {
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
                Error::unavailable("the node is stopping; ask again when it is back")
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

    /// Forgets what was counted before a restart.
    pub(super) fn begin(&self) {
        self.note(|job| {
            job.progress.clear();
            job.problems.clear();
        });
    }

    /// Wakes nobody: all who wait do so for a state.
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
            self.book.leave(&self.entry);
        }
    }
}

async fn reach(entry: &Entry, wanted: fn(JobState) -> bool) {
    // It fails only without a sender, and `entry` is one.
    _ = entry.subscribe().wait_for(|job| wanted(job.state)).await;
}
