//! Tracks a zone's usage and enforces its quota.
//!
//! The inode rows are counted when the zone is opened. After that, a commit reserves what it adds
//! before it is sent, and releases what it removes after it is applied, so concurrent commits
//! cannot exceed a limit.

use std::ops::{Add, Sub};
use std::sync::Arc;

use nexus_api::Quota;
use nexus_kernel::{Error, Freshness, Metastore, Result, Scan};
use nexus_service_api::helpers::Scanner;
use parking_lot::Mutex;

use crate::forks::WHITEOUT;
use crate::keys;
use crate::records::{self, InodeRecord, place};

/// A number of files and bytes, or a change in them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    files: i64,
    bytes: i64,
}

impl Load {
    /// Returns the usage of one inode. Entries that exist only in an attached store count as zero,
    /// so that browsing the store never exceeds the quota.
    pub(crate) fn of(record: Option<&InodeRecord>) -> Self {
        let is_elsewhere = |record: &InodeRecord| {
            record.place == place::EXTERNAL || record.is_dir() && record.external.is_some()
        };
        match record {
            Some(record) if !is_elsewhere(record) => Self {
                files: 1,
                bytes: record.size.cast_signed(),
            },
            _ => Self::default(),
        }
    }

    pub(crate) fn is_fewer_files(self) -> bool {
        self.files < 0
    }

    fn growth(self) -> Self {
        Self {
            files: self.files.max(0),
            bytes: self.bytes.max(0),
        }
    }
}

impl Add for Load {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            files: self.files + other.files,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl Sub for Load {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            files: self.files - other.files,
            bytes: self.bytes - other.bytes,
        }
    }
}

/// Tracks a zone's usage against its quota.
pub struct Meter(Mutex<(Quota, Load)>);

#[nexus_macros::declare_send]
impl Meter {
    /// Counts the usage of a zone. The zone must not change during the call.
    pub async fn count(metastore: &dyn Metastore, quota: Quota) -> Result<Self> {
        // The root directory does not count.
        let mut held = Load {
            files: -1,
            bytes: 0,
        };
        let scan = Scan::forward(keys::all_inodes(), 1_000);
        let mut inodes = Scanner::new(metastore, scan, Freshness::Linearizable);
        while let Some(entry) = inodes.next_row().await? {
            if entry.value.bytes != WHITEOUT {
                held = held + Load::of(Some(&records::decode(entry.value.bytes)?));
            }
        }
        Ok(Self(Mutex::new((quota, held))))
    }

    /// Sets the quota, which applies from the next commit. The front ends enforce its rate limit.
    pub fn set_quota(&self, quota: Quota) {
        self.0.lock().0 = quota;
    }

    /// Returns the number of files and bytes that count against the quota.
    pub fn used(&self) -> (u64, u64) {
        let held = self.0.lock().1.growth();
        (held.files.cast_unsigned(), held.bytes.cast_unsigned())
    }

    /// Returns the number of bytes that are still available, if there is a byte limit.
    pub fn room(&self) -> Option<u64> {
        let (quota, held) = &*self.0.lock();
        let used = held.growth().bytes.cast_unsigned();
        quota.bytes.map(|most| most.saturating_sub(used))
    }

    /// Returns whether the quota leaves room for this many more files and bytes.
    pub fn has_room_for(&self, files: u64, bytes: u64) -> bool {
        let (used, quota) = (self.used(), self.0.lock().0);
        let fits = |most: Option<u64>, needed: u64| most.is_none_or(|most| needed <= most);
        fits(quota.files, used.0 + files) && fits(quota.bytes, used.1 + bytes)
    }

    /// Rejects a file that is larger than the whole quota, before it is uploaded.
    pub fn check_size(&self, bytes: u64) -> Result<()> {
        match self.0.lock().0.bytes.filter(|most| bytes > *most) {
            Some(most) => Err(Error::limit(
                "the file is larger than the zone's quota; ask the node's administrator \
                 to raise the quota",
            )
            .with("quota_bytes", most)),
            None => Ok(()),
        }
    }

    /// Reserves quota for a commit that changes the stored usage by `stored`. A limit rejects the
    /// commit only if `judged` also increases that quantity.
    pub(crate) fn reserve(self: &Arc<Self>, stored: Load, judged: Load) -> Result<Reservation> {
        let (quota, held) = &mut *self.0.lock();
        for (name, most, used, stored, judged) in [
            (
                "quota_files",
                quota.files,
                held.files,
                stored.files,
                judged.files,
            ),
            (
                "quota_bytes",
                quota.bytes,
                held.bytes,
                stored.bytes,
                judged.bytes,
            ),
        ] {
            if let Some(most) = most
                && stored.min(judged) > 0
                && (used + stored).cast_unsigned() > most
            {
                return Err(Error::limit(
                    "the change would exceed the zone's quota; remove files, or ask the \
                     node's administrator to raise the quota",
                )
                .with(name, most)
                .with("used", used)
                .with("needed", stored));
            }
        }
        *held = *held + stored.growth();
        Ok(Reservation {
            meter: Arc::clone(self),
            change: stored,
            back: stored.growth(),
        })
    }
}

/// The quota reserved for a commit. It is released on drop unless an outcome was recorded.
pub(crate) struct Reservation {
    meter: Arc<Meter>,
    change: Load,
    back: Load,
}

impl Reservation {
    pub(crate) fn applied(mut self) {
        self.back = self.back - self.change;
    }

    /// Records an unknown outcome. The quota stays reserved until the zone is counted again.
    pub(crate) fn in_doubt(mut self) {
        self.back = Load::default();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let held = &mut self.meter.0.lock().1;
        *held = *held - self.back;
    }
}
