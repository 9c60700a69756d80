//! Room on the disk for what makes room.
//!
//! Contents are refused before they take it. What is deleted leaves the disk only when its segment of
//! the journal has become files, and that takes room itself.

use std::sync::Arc;

use crate::disk::Disk;
use crate::error::{Failure, Result};

#[derive(Clone, Debug)]
pub(crate) struct DiskRoom {
    disk: Arc<dyn Disk>,
    reserve: u64,
}

impl DiskRoom {
    pub(crate) fn new(disk: Arc<dyn Disk>, reserve: u64) -> Self {
        Self { disk, reserve }
    }

    /// Whether contents would take of what is kept.
    pub(crate) fn is_short(&self) -> bool {
        self.reserve > 0 && self.free() < self.reserve
    }

    /// How many bytes are free beyond the reserve. Without a reserve there is no bound.
    pub(crate) fn above_reserve(&self) -> u64 {
        match self.reserve {
            0 => u64::MAX,
            reserve => self.free().saturating_sub(reserve),
        }
    }

    /// Refuses to make files of so many bytes out of a part of the journal, if they would take more
    /// than half of what is free: others may need the same room.
    pub(crate) fn check_checkpoint(&self, bytes: u64) -> Result<()> {
        match self.reserve == 0 || bytes <= self.free() / 2 {
            true => Ok(()),
            false => Err(Failure::nearly_full()),
        }
    }

    /// Where it cannot be told, the disk itself says when it is full.
    fn free(&self) -> u64 {
        self.disk.free().unwrap_or(u64::MAX)
    }
}
