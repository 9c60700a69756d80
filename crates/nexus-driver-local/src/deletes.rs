//! Tracking of deletes that are queued but not yet applied.

use std::collections::HashMap;
use std::sync::Arc;

use nexus_kernel::ObjectKey;
use parking_lot::Mutex;

/// The number of pending deletes of each key. If a caller is cancelled, its delete is counted for
/// as long as it may still be applied.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingDeletes(Arc<Mutex<HashMap<ObjectKey, usize>>>);

/// A guard for one pending delete. It is dropped when the delete has been applied or never will be.
#[derive(Debug)]
pub(crate) struct PendingDelete {
    all: PendingDeletes,
    key: ObjectKey,
}

impl PendingDeletes {
    pub(crate) fn begin(&self, key: &ObjectKey) -> PendingDelete {
        *self.0.lock().entry(key.clone()).or_default() += 1;
        PendingDelete {
            all: self.clone(),
            key: key.clone(),
        }
    }

    pub(crate) fn has(&self, key: &ObjectKey) -> bool {
        self.0.lock().contains_key(key)
    }
}

impl Drop for PendingDelete {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        let left = all
            .get_mut(&self.key)
            .expect("a pending delete is always counted");
        *left -= 1;
        if *left == 0 {
            all.remove(&self.key);
        }
    }
}
