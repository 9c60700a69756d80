//! The metrics and shutdown of the local object store.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_store_api::{Managed, Metric, metrics};

use crate::LocalObjectStore;

/// How many times `close` checks whether other references to the store have been dropped.
const LET_GO_TRIES: u32 = 1_000;
const LET_GO_PAUSE: Duration = Duration::from_millis(1);

#[async_trait]
impl Managed for LocalObjectStore {
    fn metrics(&self) -> Vec<Metric> {
        let s = self.stats();
        metrics! {
            "objects_journal_bytes" = Total(s.journal_bytes), "Bytes appended to the object store's write-ahead log";
            "objects_journal_records" = Total(s.journal_records), "Records appended to the object store's write-ahead log";
            "objects_journal_flushes" = Total(s.journal_flushes), "Flushes of the object store's write-ahead log";
            "objects_checkpoints" = Total(s.checkpoints), "Write-ahead log segments that were checkpointed";
            "objects_segments_behind" = Now(s.segments_behind), "Write-ahead log segments waiting for a checkpoint";
            "objects_unflushed_bytes" = Now(s.unflushed_bytes), "Bytes of relaxed writes not yet flushed";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        self.checkpoint().await?;
        // Dropping the store waits for its threads and unlocks the folder.
        let store = sole_owner(self).await;
        let closed = tokio::task::spawn_blocking(move || drop(store)).await;
        closed.map_err(|error| {
            Error::unavailable(
                "the object store did not close cleanly; it will recover at the next start",
            )
            .because(error)
        })
    }
}

/// Waits until this is the only reference to the store. Cancelled tasks drop their references when
/// they are next scheduled. If another reference remains after the wait, the store stays open.
async fn sole_owner<T>(mut store: Arc<T>) -> Result<T, Arc<T>> {
    for _ in 0..LET_GO_TRIES {
        match Arc::try_unwrap(store) {
            Ok(store) => return Ok(store),
            Err(shared) => store = shared,
        }
        tokio::time::sleep(LET_GO_PAUSE).await;
    }
    tracing::warn!("the object store is still in use; it will close when its last user finishes");
    Err(store)
}
