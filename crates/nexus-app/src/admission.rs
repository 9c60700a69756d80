//! Counts the requests in a zone, so that the zone can pass to another node between requests.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

tokio::task_local! {
    static HELD: Cell<Option<Permit>>;
}

#[derive(Default)]
pub(crate) struct Admission {
    in_progress: Arc<RwLock<()>>,
    admitted: AtomicU64,
    holds: Arc<()>,
    is_stopped: AtomicBool,
}

/// Delays the handover of a zone while a request is in progress.
pub struct Permit {
    _in_progress: OwnedRwLockReadGuard<()>,
}

impl Admission {
    /// Returns `None` during a pause.
    pub(crate) fn admit(&self) -> Option<Permit> {
        let _in_progress = Arc::clone(&self.in_progress).try_read_owned().ok()?;
        (!self.is_stopped.load(Ordering::Relaxed)).then_some(())?;
        self.admitted.fetch_add(1, Ordering::Relaxed);
        Some(Permit { _in_progress })
    }

    /// Admits no more requests.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Admits no request from now until the guard is dropped. Returns `None`, and ends the pause, if
    /// those in progress do not finish in time.
    pub(crate) async fn pause(&self, within: Duration) -> Option<OwnedRwLockWriteGuard<()>> {
        tokio::time::timeout(within, Arc::clone(&self.in_progress).write_owned())
            .await
            .ok()
    }

    /// Keeps the balancer from moving the zone until the guard is dropped.
    pub(crate) fn hold(&self) -> Arc<()> {
        Arc::clone(&self.holds)
    }

    pub(crate) fn is_held(&self) -> bool {
        Arc::strong_count(&self.holds) > 1
    }

    /// Returns the number of requests since the previous call.
    pub(crate) fn take_count(&self) -> u64 {
        self.admitted.swap(0, Ordering::Relaxed)
    }
}

impl Permit {
    /// Runs a request, and returns the permit with its result. A request that waits on purpose, as a
    /// long poll does, loses the permit, because it might never finish.
    pub async fn covering<T>(self, request: impl Future<Output = T>) -> (T, Option<Self>) {
        HELD.scope(Cell::new(Some(self)), async {
            (request.await, HELD.with(Cell::take))
        })
        .await
    }
}

pub(crate) fn give_up_permit() {
    drop(HELD.try_with(Cell::take));
}
