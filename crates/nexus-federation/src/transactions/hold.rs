//! What keeps a zone still while it takes part in a cut, and what it then holds for a backup.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::HeldState;
use nexus_fs::across_zones::MAY_RESTART;
use nexus_kernel::{Error, Result, Revision};
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, OwnedRwLockWriteGuard, watch};
use tokio::time::{sleep, timeout};

/// How long a zone holds a state if the coordinator is gone.
pub(super) const HELD_FOR: Duration = Duration::from_secs(60);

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

/// The states that wait to be exported, by the id of their cut.
#[derive(Default)]
pub(crate) struct HeldStates(Arc<Mutex<HashMap<String, Lease>>>);

struct Lease {
    state: HeldState,
    renew: watch::Sender<()>,
}

impl HeldStates {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(super) fn keep(&self, cut: &str, state: HeldState) {
        let (all, cut) = (Arc::downgrade(&self.0), cut.to_owned());
        let (renew, mut renewals) = watch::channel(());
        self.0.lock().insert(cut.clone(), Lease { state, renew });
        tokio::spawn(async move {
            while let Ok(renewed) = timeout(HELD_FOR, renewals.changed()).await {
                if renewed.is_err() {
                    return;
                }
            }
            if let Some(all) = all.upgrade() {
                all.lock().remove(&cut);
            }
        });
    }

    pub(super) fn renew(&self, cut: &str) {
        if let Some(lease) = self.0.lock().get(cut) {
            lease.renew.send_replace(());
        }
    }

    pub(super) fn take(&self, cut: &str) -> Result<HeldState> {
        let lease = self.0.lock().remove(cut);
        lease.map(|lease| lease.state).ok_or_else(|| {
            Error::conflict("the zone has moved or was replaced during the backup; back up again")
        })
    }
}

pub(super) fn too_slow() -> Error {
    Error::unavailable(
        "the zones could not be paused at one moment, because one of them was slow or has moved; try again",
    )
    .with(MAY_RESTART, true)
}
