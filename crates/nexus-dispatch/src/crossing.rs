//! Helpers for the requests that one zone sends to a zone that it mounts.

use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Limits the wait for a mounted zone that the caller can do without, or can ask again.
///
/// # Errors
///
/// `Unavailable` if the zone is late, and the errors of the call.
pub async fn promptly<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    let late =
        |_| Error::unavailable("the mounted zone did not answer in time; see `nexus zones mounts`");
    tokio::time::timeout(ANSWER_WITHIN, call)
        .await
        .map_err(late)?
}

/// Returns whether the caller has no access to a path, as opposed to its zone being down.
#[must_use]
pub fn is_inaccessible(error: &Error) -> bool {
    matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound)
}
