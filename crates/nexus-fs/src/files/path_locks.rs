//! In-memory locks by path. They serialise read-modify-write operations on one file, so that these
//! do not force each other to retry. The correctness of stored data does not depend on them.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

/// The paths that are locked or awaited.
#[derive(Default)]
pub(crate) struct PathLocks(Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>);

/// A guard that unlocks the path when it is dropped.
pub(crate) struct PathLock<'a> {
    all: &'a PathLocks,
    path: &'a str,
    held: Option<OwnedMutexGuard<()>>,
}

impl PathLocks {
    /// Locks a path: first come, first served.
    pub(crate) async fn lock<'a>(&'a self, path: &'a str) -> PathLock<'a> {
        let lock = Arc::clone(self.0.lock().entry(path.to_owned()).or_default());
        let mut taken = PathLock {
            all: self,
            path,
            held: None,
        };
        // The guard exists before the wait, so a cancelled waiter also cleans up the map entry.
        taken.held = Some(lock.lock_owned().await);
        taken
    }
}

impl Drop for PathLock<'_> {
    fn drop(&mut self) {
        self.held = None;
        let mut locks = self.all.0.lock();
        if locks
            .get(self.path)
            .is_some_and(|lock| Arc::strong_count(lock) == 1)
        {
            locks.remove(self.path);
        }
    }
}

#[cfg(test)]
mod tests;
