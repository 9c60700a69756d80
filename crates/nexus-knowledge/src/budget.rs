//! The memory budget that limits the size of the search indexes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use nexus_kernel::{Error, Result};

/// A memory budget, which counts the bytes that are still free.
pub(crate) struct MemoryBudget(AtomicU64);

/// Bytes reserved from a budget. They are released when the reservation is dropped.
pub(crate) struct Reservation(Arc<MemoryBudget>, u64);

impl MemoryBudget {
    pub(crate) fn new(bytes: u64) -> Self {
        Self(bytes.into())
    }

    pub(crate) fn take(self: &Arc<Self>, bytes: usize) -> Result<Reservation> {
        let bytes = bytes as u64;
        match self
            .0
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |free| {
                free.checked_sub(bytes)
            }) {
            Ok(_) => Ok(Reservation(Arc::clone(self), bytes)),
            Err(_) => Err(Error::limit(
                "the index is full; raise the setting `search.memory` or add to `search.skip`, and restart the node",
            )),
        }
    }
}

impl Reservation {
    pub(crate) fn room(&self) -> &Arc<MemoryBudget> {
        &self.0
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.0.fetch_add(self.1, Ordering::Relaxed);
    }
}
