//! Monitors free disk space. It keeps the disk from filling up during a flush, after which the
//! store would have to be reopened, and it reserves space for the transactions that free space.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nexus_kernel::{Op, Result, Txn};
use nexus_resources::disk::{Claim, Ledger};

use crate::config::RedbConfig;
use crate::error;
use crate::layers::FileRows;

#[cfg(test)]
mod tests;

/// How long a reading of the free space is reused while that space is ample.
const RECHECK: Duration = Duration::from_millis(100);
const AMPLE_BYTES: u64 = 1 << 30;

/// Claims are multiples of this size, so that few commits change the total that all stores share.
const CLAIM_STEP: u64 = 32 << 10;

/// The space that a deletion must leave free. A deletion adds history and log rows, so many
/// deletions could otherwise use up the space needed to prune that history.
const KEPT_BY_DELETIONS: u64 = 16 << 20;

/// The space that a transaction must leave free if it deletes more rows than it writes.
const KEPT_BY_COLLECTION: u64 = 4 << 20;

/// The approximate file space that an operation takes in addition to its bytes. Rows that change
/// together mostly share pages.
const OP_FILE_BYTES: u64 = 1024;

/// The free space on the disk that holds the file.
pub(crate) struct DiskSpace {
    folder: PathBuf,
    file: PathBuf,
    reserve: u64,
    free: u64,
    ledger: Ledger,
    /// The space for the changes that are not yet in the file.
    claim: Claim,
    checked: Option<Instant>,
    inside: FreeInFile,
}

/// The free space within the file, which keeps the pages of deleted data for reuse.
#[derive(Default)]
struct FreeInFile {
    bytes: u64,
    /// Measuring visits every page in use, so it is not repeated before this time.
    good_until: Option<Instant>,
}

impl DiskSpace {
    pub(crate) fn new(config: &RedbConfig) -> Self {
        let ledger = Ledger::of(&config.folder());
        Self {
            claim: ledger.claim(0),
            ledger,
            folder: config.folder(),
            file: config.path.clone(),
            reserve: config.free_bytes_min,
            free: u64::MAX,
            checked: None,
            inside: FreeInFile::default(),
        }
    }

    /// Measures the free space again if the last reading is old. Unless space is ample, it
    /// measures once for each group of commits, because other stores use and free the same space.
    pub(crate) fn refresh(&mut self, now: Instant) {
        let is_recent = self.checked.is_some_and(|then| now < then + RECHECK);
        if (is_recent && self.spare() >= AMPLE_BYTES) || self.checked == Some(now) {
            return;
        }
        self.checked = Some(now);
        // If the free space cannot be determined, rely on the write failing when the disk is full.
        let disk = rustix::fs::statvfs(&self.folder);
        self.free = disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    }

    /// Returns the number of bytes that may be written without using the reserve.
    pub(crate) fn spare(&self) -> u64 {
        self.free
            .saturating_sub(self.reserve)
            .saturating_sub(self.ledger.claimed())
    }

    /// Claims the space for `bytes` of changes, whose pages may be only half full.
    pub(crate) fn claim_for(&mut self, bytes: usize) {
        self.claim
            .resize((2 * bytes as u64).next_multiple_of(CLAIM_STEP));
    }

    /// Rejects a transaction for which there is no space. While space is low, a transaction must
    /// delete something or fit in the free space within the file.
    pub(crate) fn admit(&mut self, txn: &Txn, base: &FileRows) -> Result<()> {
        if self.reserve == 0 || self.spare() >= AMPLE_BYTES {
            return Ok(());
        }
        let needed = txn.bytes() as u64 + txn.ops.len() as u64 * OP_FILE_BYTES;
        let left = self.free.saturating_sub(needed);
        let is_deletion = |op: &&Op| matches!(op, Op::Delete(_) | Op::DeleteRange(_));
        let deletions = txn.ops.iter().filter(is_deletion).count();
        let kept = match 2 * deletions > txn.ops.len() {
            true => self.kept_by_all(),
            false => KEPT_BY_DELETIONS.min(self.reserve / 2),
        };
        if left < kept && (deletions > 0 || self.free < kept) {
            return Err(error::full(self.free));
        }
        if deletions == 0 && self.spare() < needed {
            let usable = self.free.saturating_add(self.inside(base));
            let wanted = self.reserve.saturating_add(self.ledger.claimed() + needed);
            if left < kept || usable < wanted {
                return Err(error::nearly_full(self.reserve));
            }
            self.inside.bytes = self.inside.bytes.saturating_sub(needed);
        } else {
            self.free = left;
        }
        Ok(())
    }

    /// Returns an error if space is low.
    pub(crate) fn check(&self) -> Result<()> {
        if self.is_short() {
            return Err(error::nearly_full(self.reserve));
        }
        Ok(())
    }

    /// Returns the free bytes if another program has taken even some of the space that every
    /// transaction leaves free.
    pub(crate) fn exhausted(&self) -> Option<u64> {
        (self.free < self.kept_by_all()).then_some(self.free)
    }

    fn kept_by_all(&self) -> u64 {
        KEPT_BY_COLLECTION.min(self.reserve / 8)
    }

    fn is_short(&self) -> bool {
        self.free < self.reserve
    }

    fn inside(&mut self, base: &FileRows) -> u64 {
        /// A measurement is reused for this many times as long as it took.
        const TIMES_MIN: u32 = 50;
        let began = Instant::now();
        if self.inside.good_until.is_none_or(|until| until <= began) {
            // Space that cannot be measured counts as zero. If the file is unreadable, the commit
            // reports it.
            let file = fs::metadata(&self.file).map_or(0, |file| file.blocks() * 512);
            let used = base.bytes().unwrap_or(u64::MAX);
            let ended = Instant::now();
            self.inside = FreeInFile {
                bytes: file.saturating_sub(used),
                good_until: Some(ended + ((ended - began) * TIMES_MIN).max(RECHECK)),
            };
        }
        self.inside.bytes
    }
}
