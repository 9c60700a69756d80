//! A rebuild of the SQL tables that its caller drives step by step.

use nexus_kernel::{Error, Kind, Result};
use nexus_store_api::Fit;

use super::projector::Projector;

/// The number of paths whose rows one transaction replaces.
const PATHS_PER_STEP: usize = 4_096;

/// A running rebuild. Queries wait until it is dropped, which is safe at any time.
pub struct Rebuilding(Projector);

#[nexus_macros::compile_once]
impl Rebuilding {
    pub(super) fn new(projector: Projector) -> Self {
        projector.progress.count_rebuilders(1);
        Self(projector)
    }

    /// Replaces the rows that follow the cursor `from`. Returns the next cursor, or `None` when the
    /// rebuild is complete. Tables that are unusable are replaced in a single step.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the step should be repeated, and the errors of the record store.
    pub async fn step(&self, from: Option<&str>) -> Result<Option<String>> {
        self.try_step(from)
            .await
            .map_err(|error| match error.kind() {
                // The step lost a race with another node or with garbage collection.
                Kind::Conflict | Kind::NotFound => Error::unavailable(error.to_string()),
                _ => error,
            })
    }

    async fn try_step(&self, from: Option<&str>) -> Result<Option<String>> {
        let Projector { source, store, .. } = &self.0;
        let _turn = self.0.writing.lock().await;
        let (claim, newest) = (store.claim().await?, self.0.newest().await?);
        if !claim.is_ours {
            return Err(Error::unavailable(
                "another node writes the SQL tables; wait until its lease expires, or stop it",
            ));
        }
        let pace = self.0.pace(newest);
        let (update, next) = match claim.mark {
            Some(mark) if source.fit(mark).await? == Fit::Follows => {
                source.rebuild_step(mark, from, PATHS_PER_STEP).await?
            }
            _ => (source.update(None).await?, None),
        };
        self.0.apply(claim.mark, update, pace).await?;
        Ok(next)
    }
}

impl Drop for Rebuilding {
    fn drop(&mut self) {
        self.0.progress.count_rebuilders(-1);
    }
}
