//! Runs the tasks of a transfer with bounded concurrency.

use nexus_client::Result;
use tokio::task::{JoinError, JoinSet};

use super::common::Summary;

/// Runs tasks concurrently and adds up their summaries.
pub(super) struct Tasks {
    running: JoinSet<Result<Summary>>,
    most: usize,
    summary: Summary,
}

impl Tasks {
    pub(super) fn new(most: usize) -> Self {
        Self {
            running: JoinSet::new(),
            most,
            summary: Summary::default(),
        }
    }

    /// Starts a task, first waiting for a free slot if necessary. Returns the error of a task that
    /// fails during that wait.
    pub(super) async fn spawn(
        &mut self,
        work: impl Future<Output = Result<Summary>> + Send + 'static,
    ) -> Result<()> {
        while self.running.len() >= self.most {
            self.join_next().await?;
        }
        self.running.spawn(work);
        Ok(())
    }

    /// Waits until all tasks have finished.
    pub(super) async fn join_all(&mut self) -> Result<()> {
        while !self.running.is_empty() {
            self.join_next().await?;
        }
        Ok(())
    }

    pub(super) fn count(&mut self, done: Summary) {
        self.summary.add(done);
    }

    pub(super) fn summary(&self) -> Summary {
        self.summary
    }

    async fn join_next(&mut self) -> Result<()> {
        if let Some(done) = self.running.join_next().await {
            self.summary
                .add(done.unwrap_or_else(|failure| resume_panic(failure))?);
        }
        Ok(())
    }
}

/// Runs a closure on the blocking thread pool.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|failure| resume_panic(failure))
}

/// Resumes the panic of a spawned task in the current task.
pub(crate) fn resume_panic(failure: JoinError) -> ! {
    std::panic::resume_unwind(failure.into_panic())
}
