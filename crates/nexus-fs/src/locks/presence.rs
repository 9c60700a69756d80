//! Callers who go away: what they had begun is seen through and then taken back.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_kernel::{Durability, Guard, Op};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::shared::Shared;

/// Work that goes on in the background when nobody waits for it any more; what it answers is
/// then dropped.
pub(super) struct SeenThrough<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> SeenThrough<T> {
    pub(super) fn new(work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(Some(work.boxed()))
    }
}

impl<T: Send + 'static> Future for SeenThrough<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let work = self.0.as_mut().expect("not polled after its end");
        let done = work.poll_unpin(cx);
        if done.is_ready() {
            self.0 = None;
        }
        done
    }
}

impl<T: Send + 'static> Drop for SeenThrough<T> {
    fn drop(&mut self) {
        // Without a runtime the process is about to end.
        if let (Some(work), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move { drop(work.await) });
        }
    }
}

/// A row of a lock that somebody present stands for: a lease on its way to its holder, or a
/// place in the queue. Dropped, the row goes; if that fails, its time ends it.
pub(super) struct Tenure {
    zone: Arc<Shared>,
    lock: Bytes,
    key: Bytes,
    kept: bool,
}

impl Tenure {
    pub(super) fn new(zone: &Arc<Shared>, lock: &Bytes, key: Bytes) -> Self {
        Self {
            zone: Arc::clone(zone),
            lock: lock.clone(),
            key,
            kept: false,
        }
    }

    /// The row stays, or is gone already.
    pub(super) fn keep(mut self) {
        self.kept = true;
    }
}

impl Drop for Tenure {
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
                tracing::warn!(?error, "a row of a lock stays until its time ends");
            }
            zone.locks.waiting.ring(&lock);
        });
    }
}

/// A place in the queue whose holder is here. Dropped, it is given up.
pub(super) struct QueuePlace {
    /// The revision of the commit that joined the queue: the order.
    pub number: u64,
    bell: Arc<Notify>,
    row: Option<Tenure>,
}

impl QueuePlace {
    pub(super) fn new(row: Tenure, number: u64) -> Self {
        Self {
            number,
            bell: row.zone.locks.waiting.join(&row.lock, number),
            row: Some(row),
        }
    }

    fn row(&self) -> &Tenure {
        self.row.as_ref().expect("there until the end")
    }

    pub(super) fn key(&self) -> &Bytes {
        &self.row().key
    }

    /// Whether nobody here has an earlier one.
    pub(super) fn is_first(&self) -> bool {
        let row = self.row();
        row.zone.locks.waiting.is_first(&row.lock, self.number)
    }

    /// Waits until something may have changed for the first in the queue.
    pub(super) async fn called(&self) {
        self.bell.notified().await;
    }

    /// The row is gone: it became a lease. Now the next one is the first.
    pub(super) fn end(mut self) {
        let row = self.row.take().expect("there until the end");
        row.zone.locks.waiting.leave(&row.lock, self.number);
        row.zone.locks.waiting.ring(&row.lock);
        row.keep();
    }
}

impl Drop for QueuePlace {
    /// Leaves first and removes the row then, so that whose bell is rung is the next one.
    fn drop(&mut self) {
        if let Some(row) = self.row.take() {
            row.zone.locks.waiting.leave(&row.lock, self.number);
        }
    }
}
