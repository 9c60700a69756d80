//! What keeps a zone still while it takes part in a cut.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result, Revision};
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, OwnedRwLockWriteGuard};
use tokio::time::sleep;

/// A zone's share of a cut. Dropping it resumes the zone.
pub(crate) struct Hold {
    pub cut: String,
    /// The revision that the zone had when the cut reached it.
    pub revision: Revision,
    pub pause: Option<OwnedRwLockWriteGuard<()>>,
    pub _transactions: Arc<OwnedMutexGuard<()>>,
}

/// The cut that a zone is taking part in.
#[derive(Clone, Default)]
pub(crate) struct CurrentCut(Arc<Mutex<Option<Hold>>>);

impl CurrentCut {
    /// Takes over the hold, which proves that the zone has not resumed.
    pub(crate) fn take(&self, cut: &str) -> Result<Hold> {
        let hold = self.0.lock().take_if(|hold| hold.cut == cut);
        hold.ok_or_else(too_slow)
    }

    pub(crate) fn keep(&self, hold: Hold, limit: Duration) {
        let (current, cut) = (self.clone(), hold.cut.clone());
        *self.0.lock() = Some(hold);
        tokio::spawn(async move {
            sleep(limit).await;
            drop(current.take(&cut));
        });
    }
}

pub(super) fn too_slow() -> Error {
    Error::unavailable(
        "the zones could not be paused at one moment, because one of them was slow or has moved; try again",
    )
}
