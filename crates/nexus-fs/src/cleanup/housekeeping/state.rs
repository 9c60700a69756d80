//! What the housekeeping of an open zone keeps in memory.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{KeyRange, ObjectKey, Revision};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::exports::RecentExports;
use super::housekeeper::Housekeeper;

/// The in-memory state of a zone's housekeeping.
pub(crate) struct State {
    pub(super) keeper: Arc<Housekeeper>,
    pub(super) name: String,
    pub(super) sweep: tokio::sync::Mutex<Sweep>,
    pub(super) exports: RecentExports,
    pub(super) open_for_scrub: Mutex<Option<OwnedSemaphorePermit>>,
}

#[derive(Default)]
pub(super) struct Sweep {
    /// When the next sweep begins.
    pub(super) due: Option<Instant>,
    /// Where the running sweep continues.
    pub(super) position: Option<Position>,
}

#[derive(Clone)]
pub(super) enum Position {
    /// The remaining reference counts of deltas, and then those of manifests.
    Counts(KeyRange),
    Blobs {
        after: Option<ObjectKey>,
    },
}

impl Sweep {
    pub(super) fn request(&mut self, delay: Duration) {
        self.due.get_or_insert(Instant::now() + delay);
    }

    pub(super) fn hurry(&mut self) {
        self.due = self.due.map(|_| Instant::now());
    }

    pub(super) fn is_done(&self) -> bool {
        self.due.is_none() && self.position.is_none()
    }
}

impl State {
    /// Returns a guard that records the end of an export of this revision when it is dropped.
    pub(crate) fn exporting(self: Arc<Self>, revision: Revision) -> Box<dyn Send + Sync> {
        Box::new(Exporting(self, revision))
    }
}

struct Exporting(Arc<State>, Revision);

impl Drop for Exporting {
    fn drop(&mut self) {
        self.0.exports.ended(self.1);
    }
}
