//! The in-memory state of history collection for one zone.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use nexus_kernel::{Revision, Timestamp};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, watch};

/// The state that is kept between collections while the zone is served.
pub(crate) struct RetentionInMemory {
    /// The newest time in the operation log when the zone was opened or, if the log was empty, the
    /// clock's time.
    pub(super) opened_at: Timestamp,
    /// Write-locked by a running collection, and read-locked by splits.
    pub(super) collecting: Arc<RwLock<()>>,
    /// The inodes that were erased while a split was copying history.
    erased: watch::Sender<BTreeSet<u64>>,
    /// The revisions at the ends of the periods that thinning keeps, by time.
    pub(super) period_ends: parking_lot::Mutex<HashMap<i64, Revision>>,
    /// The number of rows collected so far.
    pub collected: AtomicU64,
}

impl RetentionInMemory {
    pub(crate) fn new(opened_at: Timestamp) -> Self {
        Self {
            opened_at,
            collecting: Arc::default(),
            erased: watch::Sender::new(BTreeSet::new()),
            period_ends: parking_lot::Mutex::default(),
            collected: AtomicU64::new(0),
        }
    }

    /// Waits for a running collection, and holds back the next until the guard is dropped.
    pub(crate) async fn pause(&self) -> OwnedRwLockReadGuard<()> {
        Arc::clone(&self.collecting).read_owned().await
    }

    /// Begins to list the inodes that are erased.
    pub(crate) fn watch_erasures(&self) -> watch::Receiver<BTreeSet<u64>> {
        self.erased.send_modify(|all| {
            if self.erased.is_closed() {
                all.clear();
            }
        });
        self.erased.subscribe()
    }

    pub(crate) fn note_erasure(&self, ino: u64) {
        if !self.erased.is_closed() {
            self.erased.send_modify(|all| _ = all.insert(ino));
        }
    }
}
