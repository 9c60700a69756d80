//! Cancellation safety for locks. If a caller is cancelled, its commit in flight runs to
//! completion, and the lease or queue entry that it created is then removed.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Guard, Op};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::shared::Shared;

/// A guard for a lock's row: a lease that its holder has not received yet, or a queue entry.
/// Dropping the guard removes the row. If the removal fails, the row expires eventually.
pub(super) struct RowGuard {
    zone: Arc<Shared>,
    lock: Bytes,
    key: Bytes,
    kept: bool,
}

impl RowGuard {
    pub(super) fn new(zone: &Arc<Shared>, lock: &Bytes, key: Bytes) -> Self {
        Self {
            zone: Arc::clone(zone),
            lock: lock.clone(),
            key,
            kept: false,
        }
    }

    /// Disarms the guard, because the row should stay or has already been removed.
    pub(super) fn keep(mut self) {
        self.kept = true;
    }
}

impl Drop for RowGuard {
    fn drop(&mut self) {
        if self.kept {
            return;
        }
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let (zone, lock, key) = (Arc::clone(&self.zone), self.lock.clone(), self.key.clone());
        runtime.spawn(async move {
            let (guards, ops) = (vec![Guard::Present(key.clone())], vec![Op::Delete(key)]);
            if let Err(error) = zone.commit_rows(guards, ops, Durability::Relaxed).await {
                tracing::warn!(
                    ?error,
                    "failed to remove an abandoned lease or queue entry; it stays until it \
                     expires"
                );
            }
            zone.locks.waiting.wake_first(&lock);
        });
    }
}

/// The queue entry of a waiter in this process. Dropping it leaves the queue.
pub(super) struct QueuePlace {
    /// The revision of the commit that joined the queue, which determines the order.
    pub number: u64,
    bell: Arc<Notify>,
    row: Option<RowGuard>,
}

impl QueuePlace {
    pub(super) fn new(row: RowGuard, number: u64) -> Self {
        Self {
            number,
            bell: row.zone.locks.waiting.join(&row.lock, number),
            row: Some(row),
        }
    }

    fn row(&self) -> &RowGuard {
        self.row
            .as_ref()
            .expect("the row is taken only when the entry ends")
    }

    pub(super) fn key(&self) -> &Bytes {
        &self.row().key
    }

    /// Returns whether no waiter in this process has an earlier entry.
    pub(super) fn is_first(&self) -> bool {
        let row = self.row();
        row.zone.locks.waiting.is_first(&row.lock, self.number)
    }

    /// Waits until the lock may have become available to the first waiter.
    pub(super) async fn called(&self) {
        self.bell.notified().await;
    }

    /// Ends an entry whose row has been replaced by a lease, and wakes the next waiter.
    pub(super) fn end(mut self) {
        let row = self
            .row
            .take()
            .expect("the row is taken only when the entry ends");
        row.zone.locks.waiting.leave(&row.lock, self.number);
        row.zone.locks.waiting.wake_first(&row.lock);
        row.keep();
    }
}

impl Drop for QueuePlace {
    /// Leaves the in-memory queue before the row is removed, so that the removal wakes the next
    /// waiter.
    fn drop(&mut self) {
        if let Some(row) = self.row.take() {
            row.zone.locks.waiting.leave(&row.lock, self.number);
        }
    }
}
