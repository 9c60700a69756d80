//! How much a zone holds, and may hold.
//!
//! The rows of inodes are counted when the zone is opened. From then on a commit takes what it adds before
//! it is sent, and gives back what it removes once it is applied: so no race ends above a limit.

use std::ops::{Add, Sub};
use std::sync::Arc;

use nexus_api::Quota;
use nexus_kernel::{Error, Freshness, Metastore, Result, Scan};
use nexus_service_api::helpers::Scanner;
use parking_lot::Mutex;

use crate::forks::WHITEOUT;
use crate::keys;
use crate::records::{self, InodeRecord, place};

/// What inodes count for, or a change of that.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    files: i64,
    bytes: i64,
}

impl Load {
    /// What only a mounted store has counts for nothing: looking at that must not fail.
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

/// Counts what a zone holds against its quota.
pub struct Meter(Mutex<(Quota, Load)>);

#[nexus_macros::declare_send]
impl Meter {
    /// Counts a zone that nobody changes meanwhile.
    pub async fn count(metastore: &dyn Metastore, quota: Quota) -> Result<Self> {
        // The root is nobody's.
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

    /// Holds for the next commit. Its rate is for the doors to keep.
    pub fn set_quota(&self, quota: Quota) {
        self.0.lock().0 = quota;
    }

    /// How many files and bytes count against the quota.
    pub fn used(&self) -> (u64, u64) {
        let held = self.0.lock().1.growth();
        (held.files.cast_unsigned(), held.bytes.cast_unsigned())
    }

    /// How many more bytes fit, if they are limited.
    pub fn room(&self) -> Option<u64> {
        let (quota, held) = &*self.0.lock();
        let used = held.growth().bytes.cast_unsigned();
        quota.bytes.map(|most| most.saturating_sub(used))
    }

    /// Refuses a file that would not fit even into the empty zone, before it is sent.
    pub fn check_size(&self, bytes: u64) -> Result<()> {
        match self.0.lock().0.bytes.filter(|most| bytes > *most) {
            Some(most) => Err(Error::limit(
                "the file is larger than the zone's quota; ask the node's administrator for more",
            )
            .with("quota_bytes", most)),
            None => Ok(()),
        }
    }

    /// Takes room for a commit that changes the rows by `stored`. It is refused only for what `judged` adds, too.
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
                    "the zone's quota has no room for this; remove files, or ask the node's administrator for more",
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

/// Room for a commit. Dropped as it is, it is given back.
pub(crate) struct Reservation {
    meter: Arc<Meter>,
    change: Load,
    back: Load,
}

impl Reservation {
    pub(crate) fn applied(mut self) {
        self.back = self.back - self.change;
    }

    /// The room stays taken until the zone is counted again.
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
