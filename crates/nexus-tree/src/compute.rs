//! Runs CPU-intensive work outside the async runtime's worker threads.

use nexus_kernel::{Error, Result};

/// Runs `work` on the blocking thread pool. The work finishes even if the caller is cancelled.
pub async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|why| {
        Error::unavailable("a background computation was interrupted; try again").because(why)
    })
}
