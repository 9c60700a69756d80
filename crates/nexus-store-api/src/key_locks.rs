//! Per-key locks, which let a driver send one change of an object at a time.
//!
//! A caller may be cancelled while its request is in flight. The request then finishes in the
//! background, and the next change of the same object waits for it, so the two changes arrive in
//! the order in which they were made.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// A set of exclusive locks, one for each object key.
#[derive(Clone, Default)]
pub struct KeyLocks(Arc<Mutex<HashMap<String, Arc<AsyncMutex<()>>>>>);

/// Exclusive access to one object key, which is released on drop.
pub struct KeyGuard {
    locks: KeyLocks,
    name: String,
    held: Option<OwnedMutexGuard<()>>,
}

impl KeyLocks {
    /// Waits for exclusive access to `name`.
    pub async fn take(&self, name: &str) -> KeyGuard {
        let lock = self.0.lock().entry(name.to_owned()).or_default().clone();
        let mut guard = KeyGuard {
            locks: self.clone(),
            name: name.to_owned(),
            held: None,
        };
        guard.held = Some(lock.lock_owned().await);
        guard
    }

    /// Runs a change while holding the lock for `name`. Once started, the change finishes even if
    /// the caller is cancelled.
    #[doc(hidden)]
    pub async fn run<T: Send + 'static>(&self, name: &str, change: BoxFuture<'static, T>) -> T {
        let guard = self.take(name).await;
        crate::run_to_completion(async move {
            let made = change.await;
            drop(guard);
            made
        })
        .await
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        self.held = None;
        let mut locks = self.locks.0.lock();
        // References to a lock are cloned only under the map's mutex, so a count of 1 means that
        // the lock is unused.
        if let Some(lock) = locks.get(&self.name)
            && Arc::strong_count(lock) == 1
        {
            locks.remove(&self.name);
        }
    }
}

#[cfg(test)]
mod tests;
