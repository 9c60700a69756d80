//! Tracks a zone's usage and enforces its quotas: on files and bytes, for the zone and for single
//! directories, and on all that the zone stores.
//!
//! The inode rows are counted when the zone is opened. After that, a commit reserves what it adds
//! before it is sent, and releases what it removes after it is applied, so concurrent commits
//! cannot exceed a limit.

use std::ops::{Add, AddAssign, Sub};
use std::sync::{Arc, OnceLock};

use nexus_api::{Quota, QuotaKind, QuotaUse};
use nexus_kernel::{Error, Freshness, Metastore, Result, Scan};
use nexus_service_api::helpers::Scanner;
use parking_lot::Mutex;

use crate::forks::WHITEOUT;
use crate::keys;
use crate::records::{self, InodeRecord, place};

pub mod allowances;
mod directories;
pub mod room;
mod storage;
mod stores;

pub(crate) use directories::Marks;
pub use storage::{
    DerivedData, Measure, StorageHold, StorageLimits, StorageMeter, without_storage_limit,
};
pub(crate) use stores::{MeteredObjects, MeteredRows};

/// The quotas that can be added to an open zone.
#[derive(Default)]
pub struct Quotas {
    pub storage: Arc<StorageMeter>,
    pub(crate) directories: directories::DirectoryQuotas,
    broker: OnceLock<Box<dyn allowances::Broker>>,
}

/// A number of files and bytes, or a change in them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Load {
    /// The number of files, directories and links.
    pub files: i64,
    /// Their total size.
    pub bytes: i64,
}

impl Load {
    /// Returns the usage of one inode. Entries that exist only in an attached store count as zero,
    /// so that browsing the store never exceeds the quota.
    pub(crate) fn of(record: Option<&InodeRecord>) -> Self {
        match record {
            Some(record) if !Self::is_elsewhere(record) => Self {
                files: 1,
                bytes: record.size.cast_signed(),
            },
            _ => Self::default(),
        }
    }

    pub(crate) fn is_elsewhere(record: &InodeRecord) -> bool {
        record.place == place::EXTERNAL || record.is_dir() && record.external.is_some()
    }

    async fn of_zone(metastore: &dyn Metastore) -> Result<Self> {
        // The root directory does not count.
        let mut held = Self {
            files: -1,
            bytes: 0,
        };
        let scan = Scan::forward(keys::all_inodes(), 1_000);
        let mut inodes = Scanner::new(metastore, scan, Freshness::Linearizable);
        while let Some(entry) = inodes.next_row().await? {
            if entry.value.bytes != WHITEOUT {
                held += Self::of(Some(&records::decode(entry.value.bytes)?));
            }
            tokio::task::consume_budget().await;
        }
        Ok(held)
    }

    pub(crate) fn is_fewer_files(self) -> bool {
        self.files < 0
    }

    /// Returns the quantity that a kind of quota limits. Storage is counted elsewhere.
    #[must_use]
    pub fn get(self, kind: QuotaKind) -> i64 {
        match kind {
            QuotaKind::Files => self.files,
            QuotaKind::Bytes => self.bytes,
            QuotaKind::Storage => 0,
        }
    }

    /// Replaces negative quantities with zero.
    #[must_use]
    pub fn growth(self) -> Self {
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

impl AddAssign for Load {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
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

#[derive(Clone, Copy, Default)]
struct State {
    quota: Quota,
    held: Load,
    /// The allowances of the subzones that the quota covers.
    lent: Load,
    allowance: allowances::Allowance,
}

/// Tracks the files and bytes of a zone or a directory against its quota.
pub struct Meter {
    state: Mutex<State>,
    /// Whether this is the quota in the list of zones.
    is_imposed: bool,
}

#[nexus_macros::declare_send]
impl Meter {
    /// Counts the usage of a zone. The zone must not change during the call.
    pub async fn count(metastore: &dyn Metastore, quota: Quota) -> Result<Self> {
        Ok(Self {
            is_imposed: true,
            ..Self::of_directory(quota, Load::of_zone(metastore).await?)
        })
    }

    fn of_directory(quota: Quota, held: Load) -> Self {
        Self {
            state: Mutex::new(State {
                quota,
                held,
                ..State::default()
            }),
            is_imposed: false,
        }
    }

    fn has_limits(&self) -> bool {
        self.quotas().next().is_some()
    }

    fn quotas(&self) -> impl Iterator<Item = QuotaUse> {
        let State { quota, held, .. } = *self.state.lock();
        self.uses(quota, held)
    }

    fn uses(&self, quota: Quota, held: Load) -> impl Iterator<Item = QuotaUse> {
        let both = [
            (QuotaKind::Files, quota.files, held.files),
            (QuotaKind::Bytes, quota.bytes, held.bytes),
        ];
        both.into_iter().filter_map(|(kind, limit, used)| {
            Some(QuotaUse {
                path: String::new(),
                kind,
                limit: limit?,
                used: used.max(0).cast_unsigned(),
                imposed: self.is_imposed,
            })
        })
    }

    /// Sets the quota, which applies from the next commit. The front ends enforce its rate limit.
    pub fn set_quota(&self, quota: Quota) {
        self.state.lock().quota = quota;
    }

    /// Counts the files and bytes of a commit that had no reservation.
    pub(crate) fn add(&self, (files, bytes): (i64, i64)) {
        self.state.lock().held += Load { files, bytes };
    }

    /// Returns the number of files and bytes that count against the quota.
    pub fn used(&self) -> (u64, u64) {
        let held = self.state.lock().held.growth();
        (held.files.cast_unsigned(), held.bytes.cast_unsigned())
    }

    /// Returns the number of bytes that are still available, if there is a byte limit.
    pub fn room(&self) -> Option<u64> {
        let State { quota, held, .. } = &*self.state.lock();
        let used = held.growth().bytes.cast_unsigned();
        quota.bytes.map(|most| most.saturating_sub(used))
    }

    /// Rejects a file that is larger than the whole quota, before it is uploaded.
    pub fn check_size(&self, bytes: u64) -> Result<()> {
        match self.state.lock().quota.bytes.filter(|most| bytes > *most) {
            Some(most) => Err(Error::limit(
                "the file is larger than the zone's quota; ask the node's administrator \
                 to raise the quota",
            )
            .with("quota_bytes", most)),
            None => Ok(()),
        }
    }

    fn check(&self, state: &State, needed: Load) -> Result<()> {
        for quota in self.uses(state.quota, state.held + state.lent) {
            let needed = needed.get(quota.kind).cast_unsigned();
            if needed > quota.available() {
                return Err(refusal(&quota, needed));
            }
        }
        Ok(())
    }

    /// Reserves quota for a commit that changes the stored usage by `stored`. A limit rejects the
    /// commit only if `judged` also increases that quantity.
    pub(crate) fn reserve(self: &Arc<Self>, stored: Load, judged: Load) -> Result<Reservation> {
        let state = &mut *self.state.lock();
        let of = |stored: i64, judged: i64| if judged > 0 { stored.max(0) } else { 0 };
        let needed = Load {
            files: of(stored.files, judged.files),
            bytes: of(stored.bytes, judged.bytes),
        };
        let shortage = || allowances::Shortage {
            meter: Arc::clone(self),
            needed,
        };
        match self.check(state, needed) {
            Err(error) if state.lent != Load::default() => return Err(error.because(shortage())),
            checked => checked?,
        }
        if state.wanted(needed).is_some() {
            let message =
                "the subzone has not yet received its part of the quota above it; try again";
            return Err(Error::unavailable(message).because(shortage()));
        }
        state.held += stored.growth();
        Ok(Reservation {
            meter: Arc::clone(self),
            change: stored,
            back: stored.growth(),
        })
    }
}

fn refusal(quota: &QuotaUse, needed: u64) -> Error {
    let fact = match quota.kind {
        QuotaKind::Files => "quota_files",
        QuotaKind::Bytes => "quota_bytes",
        QuotaKind::Storage => return storage_refusal(quota.limit, quota.used, needed),
    };
    let error = Error::limit(if quota.imposed {
        "the change would exceed the zone's quota; remove files, or ask the node's administrator \
         to raise the quota"
    } else {
        "the change would exceed the quota of a directory, which `nexus quotas list PATH` shows; \
         remove files there, or ask an administrator to raise the quota"
    });
    error
        .with(fact, quota.limit)
        .with("used", quota.used)
        .with("needed", needed)
}

fn storage_refusal(limit: u64, used: u64, needed: u64) -> Error {
    Error::limit(
        "the change would exceed the zone's storage quota, which also counts history; `nexus \
         usage` shows an administrator what would free space",
    )
    // Mounts recognise a quota by this fact.
    .with("quota_bytes", limit)
    .with("quota_storage", true)
    .with("used", used)
    .with("needed", needed)
}

/// The quota reserved for a commit. It is released on drop unless an outcome was recorded.
pub(crate) struct Reservation {
    meter: Arc<Meter>,
    change: Load,
    back: Load,
}

impl Reservation {
    /// Returns the files and bytes that the commit adds.
    pub(crate) fn change(&self) -> (i64, i64) {
        (self.change.files, self.change.bytes)
    }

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
        let held = &mut self.meter.state.lock().held;
        *held = *held - self.back;
    }
}
