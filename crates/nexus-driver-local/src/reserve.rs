//! The reserve of free disk space that is kept for deletions.
//!
//! New blobs are rejected before they use the reserve. A deleted blob frees its space only after
//! its log segment is checkpointed, and a checkpoint itself needs space.

use std::sync::Arc;

use nexus_resources::disk::{Claim, Ledger};
use parking_lot::{Mutex, MutexGuard};

use crate::disk::Disk;
use crate::error::{Failure, Result};

#[derive(Clone, Debug)]
pub(crate) struct DiskReserve {
    disk: Arc<dyn Disk>,
    reserve: u64,
    ledger: Ledger,
}

impl DiskReserve {
    pub(crate) fn new(disk: Arc<dyn Disk>, reserve: u64) -> Self {
        Self {
            ledger: disk.ledger(),
            disk,
            reserve,
        }
    }

    /// Returns whether free space is below the reserve.
    pub(crate) fn is_short(&self) -> bool {
        self.reserve > 0 && self.free() < self.reserve
    }

    /// Returns the number of free bytes above the reserve that no store has claimed.
    pub(crate) fn above_reserve(&self) -> u64 {
        let kept = self.reserve.saturating_add(self.ledger.claimed());
        self.free().saturating_sub(kept)
    }

    /// Claims `bytes`, if that leaves the reserve free.
    pub(crate) fn claim(&self, bytes: u64) -> Result<Claim> {
        if self.reserve == 0 {
            return Ok(self.ledger.claim(bytes));
        }
        let available = || self.free().saturating_sub(self.reserve);
        // Even an empty blob needs space.
        let claim = self.ledger.try_claim(bytes.max(1), available);
        claim.ok_or_else(Failure::nearly_full)
    }

    /// Admits a checkpoint that writes `bytes` of files and then frees as much. If the space that was
    /// claimed for it has gone, it may borrow half of what is left of the reserve while it holds the
    /// returned guard.
    pub(crate) fn admit_checkpoint(&self, bytes: u64) -> Result<Option<MutexGuard<'static, ()>>> {
        static BORROWING: Mutex<()> = Mutex::new(());
        if self.reserve == 0 || bytes == 0 || self.above_reserve() > 0 {
            return Ok(None);
        }
        let (turn, free) = (BORROWING.lock(), self.free());
        match bytes <= free - free.min(self.reserve) / 2 {
            true => Ok(Some(turn)),
            false => Err(Failure::nearly_full()),
        }
    }

    /// Returns the free space. If that is unknown, there is no limit until a write fails on a full
    /// disk.
    fn free(&self) -> u64 {
        self.disk.free().unwrap_or(u64::MAX)
    }
}
