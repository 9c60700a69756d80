//! Tracks the deleted trees that an undo is restoring, so that they are not purged in the meantime.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// The detached trees that must not be purged now, each with its number of holders.
#[derive(Default)]
pub(crate) struct HeldTrees(Mutex<BTreeMap<u64, usize>>);

impl HeldTrees {
    pub(crate) fn contain(&self, top: u64) -> bool {
        self.0.lock().contains_key(&top)
    }

    pub(super) fn hold(&self, top: u64) {
        *self.0.lock().entry(top).or_default() += 1;
    }

    pub(super) fn release_hold(&self, top: u64) {
        let mut held = self.0.lock();
        if let Some(count) = held.get_mut(&top) {
            *count -= 1;
            if *count == 0 {
                held.remove(&top);
            }
        }
    }
}
