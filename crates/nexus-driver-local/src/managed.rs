//! The metrics of the store, and how a node closes it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_store_api::{Managed, Metric, metrics};

use crate::LocalObjectStore;

/// How long a close waits for those that still hold the store.
const LET_GO_TRIES: u32 = 1_000;
const LET_GO_PAUSE: Duration = Duration::from_millis(1);

#[async_trait]
impl Managed for LocalObjectStore {
    fn metrics(&self) -> Vec<Metric> {
        let s = self.stats();
        metrics! {
            "objects_journal_bytes" = Total(s.journal_bytes), "Bytes appended to the journal";
            "objects_journal_records" = Total(s.journal_records), "Changes appended to it";
            "objects_journal_flushes" = Total(s.journal_flushes), "Flushes of it";
            "objects_checkpoints" = Total(s.checkpoints), "Journal segments that became files";
            "objects_segments_behind" = Now(s.segments_behind), "Those that wait for that";
            "objects_unflushed_bytes" = Now(s.unflushed_bytes), "Relaxed bytes not yet flushed";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        self.checkpoint().await?;
        // Dropping it lets go of the folder, and waits for its threads.
        let store = last_one(self).await;
        let closed = tokio::task::spawn_blocking(move || drop(store)).await;
        closed.map_err(|error| {
            Error::unavailable("the object store did not close; the next start recovers")
                .because(error)
        })
    }
}

/// The store once nobody else holds it. Tasks that were cut off let go of theirs when they
/// are scheduled next; whoever still has it after a while keeps it open.
async fn last_one<T>(mut store: Arc<T>) -> Result<T, Arc<T>> {
    for _ in 0..LET_GO_TRIES {
        match Arc::try_unwrap(store) {
            Ok(store) => return Ok(store),
            Err(shared) => store = shared,
        }
        tokio::time::sleep(LET_GO_PAUSE).await;
    }
    tracing::warn!("the object store is still in use and stays open until that ends");
    Err(store)
}
