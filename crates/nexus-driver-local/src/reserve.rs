//! The reserve of free disk space that is kept for deletions.
//!
//! New blobs are rejected before they use the reserve. A deleted blob frees its space only after
//! its log segment is checkpointed, and a checkpoint itself needs space.

use std::sync::Arc;

use crate::disk::Disk;
use crate::error::{Failure, Result};

#[derive(Clone, Debug)]
pub(crate) struct DiskReserve {
    disk: Arc<dyn Disk>,
    reserve: u64,
}

impl DiskReserve {
    pub(crate) fn new(disk: Arc<dyn Disk>, reserve: u64) -> Self {
        Self { disk, reserve }
    }

    /// Returns whether free space is below the reserve.
    pub(crate) fn is_short(&self) -> bool {
        self.reserve > 0 && self.free() < self.reserve
    }

    /// Returns the number of free bytes above the reserve, or `u64::MAX` if there is no reserve.
    pub(crate) fn above_reserve(&self) -> u64 {
        match self.reserve {
            0 => u64::MAX,
            reserve => self.free().saturating_sub(reserve),
        }
    }

    /// Rejects a checkpoint that would write `bytes` of files, if that is more than half of the
    /// free space. Other components may need the same space.
    pub(crate) fn check_checkpoint(&self, bytes: u64) -> Result<()> {
        match self.reserve == 0 || bytes <= self.free() / 2 {
            true => Ok(()),
            false => Err(Failure::nearly_full()),
        }
    }

    /// Returns the free space. If that is unknown, there is no limit until a write fails on a full
    /// disk.
    fn free(&self) -> u64 {
        self.disk.free().unwrap_or(u64::MAX)
    }
}
