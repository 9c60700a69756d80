//! Keeps uncommitted entries off the disk. In async mode the leader applies entries before they are
//! committed, but the flush barrier holds them in the metastore's memory. Reopening the metastore
//! therefore undoes them, and so does a crash.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{State, open_rows};

/// The uncommitted entries that the Raft loop has sent to the state machine.
#[derive(Default)]
pub(crate) struct Uncommitted {
    /// The last such entry, and the last committed entry.
    indexes: Mutex<(u64, u64)>,
    is_abandoned: AtomicBool,
    changed: Notify,
}

impl Uncommitted {
    /// Returns the last entry that was sent early, unless it has been committed since.
    pub(crate) fn last(&self) -> Option<u64> {
        let (early, committed) = *self.indexes.lock();
        (early > committed).then_some(early)
    }

    /// Returns the last entry that was sent early, even if it has been committed since.
    pub(crate) fn last_ever(&self) -> u64 {
        self.indexes.lock().0
    }

    pub(crate) fn extend_to(&self, index: u64) {
        self.indexes.lock().0 = index;
    }

    pub(crate) fn commit_to(&self, index: u64) {
        self.indexes.lock().1 = index;
        self.changed.notify_waiters();
    }

    /// Makes every flush fail until the state is rewound.
    pub(crate) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::SeqCst);
        self.extend_to(0);
        self.changed.notify_waiters();
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::SeqCst)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.last().is_none() && !self.is_abandoned()
    }

    /// Waits until every entry that has been applied so far is committed.
    pub(super) async fn committed(&self) -> Result<()> {
        let awaited = self.last().unwrap_or(0);
        loop {
            let changed = self.changed.notified();
            // This is read first, because another leader's entries commit only after `abandon`.
            let is_reached = self.indexes.lock().1 >= awaited;
            if self.is_abandoned() {
                return Err(Error::unavailable(
                    "this node stopped leading before a quorum had its latest changes; retry the \
                     request",
                ));
            }
            if is_reached {
                return Ok(());
            }
            changed.await;
        }
    }
}

impl State {
    pub(crate) fn uncommitted(&self) -> Arc<Uncommitted> {
        Arc::clone(&self.blobs.uncommitted)
    }

    /// Undoes the abandoned entries. `committed` has the commands that follow the entry `compacted`.
    pub(crate) async fn rewind(
        &mut self,
        compacted: u64,
        committed: Vec<Option<Bytes>>,
    ) -> Result<()> {
        if let Some(view) = std::mem::take(&mut self.view).upgrade() {
            view.ended.cancel();
        }
        self.disk.close_state(self.generation).await?;
        self.blobs
            .uncommitted
            .is_abandoned
            .store(false, Ordering::SeqCst);
        (self.rows, self.position) = open_rows(&*self.disk, self.generation, &self.blobs).await?;
        self.position.index = self.position.index.max(compacted);
        self.unflushed.clear();
        for (index, command) in (compacted + 1..).zip(committed) {
            if index > self.index() {
                self.apply(index, command).await?;
                tokio::task::consume_budget().await;
            }
        }
        Ok(())
    }
}
