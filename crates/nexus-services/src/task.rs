//! Runs a change to completion even if the request that started it is dropped.

use nexus_kernel::{Error, Result};

/// Runs a change in its own task. Otherwise a request that is dropped between the durable write and
/// the update of memory could leave revoked access in effect.
pub async fn run_to_completion<T: Send + 'static>(
    change: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    tokio::spawn(change).await.unwrap_or_else(|stopped| {
        let error = Error::unavailable(
            "the change was interrupted; check whether it was applied before trying again",
        );
        Err(error.outcome_unknown().because(stopped))
    })
}

#[doc(hidden)]
pub use run_to_completion as to_the_end;
