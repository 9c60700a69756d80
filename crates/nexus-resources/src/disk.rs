//! Counts the disk space that this process is about to use, so that stores which check the free
//! space at the same time do not all rely on the same bytes.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// The total of the claims on one filesystem. The default value is shared only with its clones.
#[derive(Clone, Debug, Default)]
pub struct Ledger(Arc<AtomicU64>);

/// Bytes that will be written. Drop it once the filesystem counts them as used.
#[derive(Debug, Default)]
#[must_use]
pub struct Claim {
    ledger: Ledger,
    bytes: u64,
}

impl Ledger {
    /// Returns the ledger of the filesystem that holds `path`. Paths that cannot be examined share
    /// one ledger.
    #[must_use]
    pub fn of(path: &Path) -> Self {
        static BY_DEVICE: Mutex<BTreeMap<Option<u64>, Ledger>> = Mutex::new(BTreeMap::new());
        let device = path.metadata().ok().map(|file| file.dev());
        BY_DEVICE.lock().entry(device).or_default().clone()
    }

    /// Returns the total of all claims.
    #[must_use]
    pub fn claimed(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Claims `bytes`, whether they are free or not.
    pub fn claim(&self, bytes: u64) -> Claim {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Claim {
            ledger: self.clone(),
            bytes,
        }
    }

    /// Claims `bytes` if they fit in the `available` space beside all other claims.
    pub fn try_claim(&self, bytes: u64, available: impl FnOnce() -> u64) -> Option<Claim> {
        // The space is measured last, so that a claim which ends meanwhile is not missed.
        let claim = self.claim(bytes);
        (self.claimed() <= available()).then_some(claim)
    }
}

impl Claim {
    /// Changes the size of the claim.
    pub fn resize(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes != before {
            self.ledger
                .0
                .fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.resize(0);
    }
}
