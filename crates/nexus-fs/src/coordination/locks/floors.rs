//! A cache of the revision from which the scan for each lock's leases can start.

use bytes::Bytes;
use nexus_kernel::Revision;
use quick_cache::sync::Cache;

/// The number of locks whose floors are cached.
const FLOORS_KEPT: usize = 10_000;

/// The floor of each lock: a revision such that no lease at or below it exists or can appear later.
/// Scans start at the floor, so reading a frequently used lock does not pass over all its deleted
/// rows, which stores keep for a while.
pub(crate) struct Floors(Cache<Bytes, Revision>);

impl Default for Floors {
    fn default() -> Self {
        Self(Cache::new(FLOORS_KEPT))
    }
}

impl Floors {
    pub(super) fn of(&self, lock: &Bytes) -> Revision {
        self.0.get(lock).unwrap_or(Revision::ZERO)
    }

    /// Raises a lock's floor after a scan at `seen_at`. `first` is the oldest lease found, if any.
    pub(super) fn learn(
        &self,
        lock: &Bytes,
        known: Revision,
        first: Option<u64>,
        seen_at: Revision,
    ) {
        let floor = first.map_or(seen_at, |first| Revision(first.saturating_sub(1)));
        if floor > known {
            self.0.insert(lock.clone(), floor);
        }
    }
}
