//! The stored rows of a lock: its leases and its queue entries.
//!
//! Each lease and each entry is a separate row, stamped with the revision of the commit that
//! created it. Tokens and queue positions therefore need no counter, their order is the commit
//! order, and changes to different rows do not conflict. Nothing else is stored, so a lock without
//! holders or waiters has no rows.

use bytes::Bytes;
use nexus_kernel::{Error, Freshness, KeyRange, Result, Revision, Scan, Timestamp};
use prost::Message;

use super::resource::is_free_name;
use super::{LEASES_MAX, LockMode, WAITERS_MAX};
use crate::keys::{self, LockOn};
use crate::records::{self, unreadable};
use crate::shared::Shared;
use crate::tree::Tree;

/// The bits of a token that hold the revision. The term is above them.
const REVISION_BITS: u32 = 44;

/// A stored lease or queue entry.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LockRecord {
    /// The holder or waiter, as `kind:id`.
    #[prost(string, tag = "1")]
    pub holder: String,
    #[prost(string, optional, tag = "2")]
    pub on_behalf_of: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub session: Option<String>,
    /// 0 exclusive, 1 shared, 2 counting.
    #[prost(uint32, tag = "4")]
    pub mode: u32,
    /// The number of permits of a counting lock.
    #[prost(uint32, tag = "5")]
    pub permits: u32,
    /// When the lease was granted or the wait began.
    #[prost(sfixed64, tag = "6")]
    pub since: i64,
    /// When the row expires.
    #[prost(sfixed64, tag = "7")]
    pub until: i64,
    /// The [term](super::terms) in which the lease was granted.
    #[prost(uint32, tag = "8")]
    pub term: u32,
}

impl LockRecord {
    pub(super) fn mode(&self) -> Result<LockMode> {
        match self.mode {
            0 => Ok(LockMode::Exclusive),
            1 => Ok(LockMode::Shared),
            2 => Ok(LockMode::Counting {
                permits: self.permits,
            }),
            _ => Err(unreadable("mode of a lock")),
        }
    }

    pub(super) fn set_mode(&mut self, mode: LockMode) {
        (self.mode, self.permits) = match mode {
            LockMode::Exclusive => (0, 0),
            LockMode::Shared => (1, 0),
            LockMode::Counting { permits } => (2, permits),
        };
    }
}

/// Validates an archive's row for a lock. The error is the reason for refusal.
pub(crate) fn check_row(key: &[u8], value: &Bytes) -> Result<(), &'static str> {
    let row = keys::parse_lock(key).ok_or("the key of a lock row is malformed")?;
    if matches!(row.on, LockOn::Name(name) if !is_free_name(name)) {
        return Err("the lock's name is invalid");
    }
    let record = LockRecord::decode(value.clone()).map_err(|_| "the record cannot be decoded")?;
    let permits = 1..=LEASES_MAX;
    match record.mode().map_err(|_| "unknown lock mode")? {
        LockMode::Counting { permits: count } if !permits.contains(&(count as usize)) => {
            Err("the lock's number of permits is out of range")
        }
        _ if record.holder.is_empty() => Err("a lease has no holder"),
        _ => Ok(()),
    }
}

/// One row, decoded.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Row {
    /// The revision of the commit that created the row.
    pub stamp: u64,
    /// The revision of the commit that last wrote the row.
    pub revision: Revision,
    pub mode: LockMode,
    pub record: LockRecord,
}

impl Row {
    pub(super) fn read(key: &[u8], value: nexus_kernel::Value) -> Result<Self> {
        let record: LockRecord = records::decode(value.bytes)?;
        Ok(Self {
            stamp: keys::last_number(key),
            revision: value.revision,
            mode: record.mode()?,
            record,
        })
    }

    pub(super) fn token(&self) -> u64 {
        (u64::from(self.record.term) << REVISION_BITS) | self.stamp
    }

    pub(super) fn until(&self) -> Timestamp {
        Timestamp(self.record.until)
    }

    /// Returns whether the row has not expired at `now`.
    pub(super) fn is_live(&self, now: Timestamp) -> bool {
        now < self.until()
    }
}

/// A consistent view of all rows of one lock. Leases and queue entries are each in commit order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct LockRows {
    /// No lease at or below this revision exists or can appear later.
    pub floor: Revision,
    pub leases: Vec<Row>,
    pub queue: Vec<Row>,
}

impl Shared {
    /// Reads all rows of a lock in one scan.
    pub(super) async fn lock_rows(&self, lock: &Bytes) -> Result<LockRows> {
        let mut stored = LockRows {
            floor: self.locks.floors.of(lock),
            ..LockRows::default()
        };
        let range = KeyRange {
            start: keys::stamped_after(&keys::lock_leases(lock), stored.floor).start,
            end: KeyRange::prefix(lock.clone()).end,
        };
        let scan = Scan::forward(range, LEASES_MAX + WAITERS_MAX);
        let page = self.scan(scan).await?;
        if page.more {
            return Err(Error::limit(
                "this lock has more holders and waiters than the limit allows; unlock it \
                 by force",
            ));
        }
        for entry in page.entries {
            let parsed = keys::parse_lock(&entry.key).ok_or_else(|| unreadable("row of a lock"))?;
            let is_lease = parsed.is_lease;
            let row = Row::read(&entry.key, entry.value)?;
            if is_lease {
                stored.leases.push(row);
            } else {
                stored.queue.push(row);
            }
        }
        let first = stored.leases.first().map(|row| row.stamp);
        self.locks
            .floors
            .learn(lock, stored.floor, first, page.revision);
        Ok(stored)
    }
}

/// Reads one lease with a single lookup.
pub(super) async fn read_lease(tree: &Tree, lock: &[u8], token: u64) -> Result<Option<Row>> {
    let key = lease_key(lock, token % (1 << REVISION_BITS));
    let found = tree.metastore.get(&key, Freshness::Linearizable).await?;
    let row = found.map(|value| Row::read(&key, value)).transpose()?;
    Ok(row.filter(|row| row.token() == token))
}

pub(super) fn lease_key(lock: &[u8], stamp: u64) -> Bytes {
    keys::stamped(&keys::lock_leases(lock), Revision(stamp))
}

pub(super) fn place_key(lock: &[u8], place: u64) -> Bytes {
    keys::stamped(&keys::lock_queue(lock), Revision(place))
}
