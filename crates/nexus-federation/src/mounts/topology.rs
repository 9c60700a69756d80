//! The lock in the root zone that orders new mounts against each other and against `destroy`.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::timeout;

const LEASE: Duration = Duration::from_secs(10);
/// How long one call waits for the lock, so that a waiter does not keep the root zone from moving.
const WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Topology {
    lock: Arc<tokio::sync::Mutex<()>>,
    /// The id of the latest lease, and the channel to the task that holds the lock for it.
    lease: Mutex<Option<(String, watch::Sender<()>)>>,
}

impl Topology {
    /// Takes the lock for a change that the root zone commits itself, and that its store fences.
    pub(crate) async fn lock(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.lock).lock_owned().await
    }

    pub(crate) fn is_locked(&self) -> bool {
        self.lock.try_lock().is_err()
    }

    pub(crate) async fn grant(&self, id: String) -> bool {
        let Ok(guard) = timeout(WAIT_MAX, self.lock()).await else {
            return false;
        };
        let (renew, mut renewals) = watch::channel(());
        *self.lease.lock() = Some((id, renew));
        tokio::spawn(async move {
            while let Ok(Ok(())) = timeout(LEASE, renewals.changed()).await {}
            // Renewals must fail before the lock is free.
            drop(renewals);
            drop(guard);
        });
        true
    }

    pub(crate) fn renew(&self, id: &str) -> bool {
        matches!(&*self.lease.lock(), Some((holder, renew)) if holder == id && renew.send(()).is_ok())
    }

    pub(crate) fn release(&self, id: &str) {
        self.lease.lock().take_if(|(holder, _)| holder == id);
    }
}
