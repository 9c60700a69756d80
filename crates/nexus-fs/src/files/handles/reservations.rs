//! The ranges of inode numbers that clients have reserved for their deferred changes.
//!
//! Each range has a row, the setting `reservations/FIRST`. Every deferred change updates the row in
//! its own commit. A client that repeats a call after a restart or a failover can therefore neither
//! apply a change twice nor use a number twice.

use std::ops::Range;
use std::time::Duration;

use bytes::{Buf, Bytes};
use nexus_kernel::{Durability, Error, Guard, KeyRange, Op, Result, Revision};
use nexus_tree::inos;
use nexus_tree::receipts::digest;

use crate::caller::Caller;
use crate::keys;
use crate::tx::Tx;
use crate::types::At;

/// How long a reservation is kept.
const LIFETIME: Duration = Duration::from_hours(1);
/// The most expired rows that a new reservation removes.
const SWEPT_MAX: usize = 8;

/// The row of a reserved range.
pub(super) struct Reservation {
    key: Bytes,
    /// A digest of the principal and key that may use the range.
    owner: u64,
    /// When the row may be removed, in nanoseconds since 1970.
    expires: u64,
    unused: Range<u64>,
    /// The sequence number of the last change that was applied.
    pub(super) applied: u64,
}

/// Reserves a range for the caller, and removes some expired reservations.
pub(super) async fn reserve(caller: &Caller) -> Result<Range<u64>> {
    let tree = &caller.tree;
    let now = tree.now().0.max(0).cast_unsigned();
    let unused = inos::reserve(&*tree.metastore).await?;
    let earlier = KeyRange {
        start: key(0),
        end: key(unused.start),
    };
    let oldest = tree
        .view(At::Latest)
        .await?
        .scan(earlier, SWEPT_MAX)
        .await?;
    let expired = oldest.entries.into_iter().filter(|row| {
        Reservation::decode(row.key.clone(), row.value.bytes.clone())
            .is_none_or(|reservation| reservation.expires < now)
    });
    let reservation = Reservation {
        key: key(unused.start),
        owner: owner(caller),
        expires: now + LIFETIME.as_nanos() as u64,
        unused: unused.clone(),
        applied: 0,
    };
    let removals = expired.map(|row| Op::Delete(row.key));
    let ops = removals.chain([reservation.put()]).collect();
    tree.commit_rows(Vec::new(), ops, Durability::Relaxed)
        .await?;
    Ok(unused)
}

/// Returns the revision of the last commit under a reservation.
pub(super) async fn last_commit(caller: &Caller, first: u64) -> Result<Revision> {
    let view = caller.tree.view(At::Latest).await?;
    let row = view.get(&key(first)).await?;
    Ok(row.ok_or_else(lost)?.revision)
}

impl Reservation {
    /// Reads one of the caller's reservations, and guards it against changes until the commit.
    pub(super) async fn read(tx: &mut Tx<'_>, first: u64) -> Result<Self> {
        let key = key(first);
        let row = tx.view().get(&key).await?.ok_or_else(lost)?;
        tx.add_guard(Guard::RevisionIs(key.clone(), row.revision));
        let reservation = Self::decode(key, row.bytes);
        reservation
            .filter(|it| it.owner == owner(tx.caller))
            .ok_or_else(lost)
    }

    /// Uses up the numbers up to `ino`, and returns it.
    pub(super) fn take(&mut self, ino: u64) -> Result<u64> {
        if !self.unused.contains(&ino) {
            let error = Error::invalid(
                "the inode number is not reserved or was passed; use the reserved numbers in ascending order",
            );
            return Err(error.with("ino", ino));
        }
        self.unused.start = ino + 1;
        Ok(ino)
    }

    /// Records that the transaction applies the change with this sequence number.
    pub(super) fn record(mut self, tx: &mut Tx<'_>, sequence: u64) {
        self.applied = sequence;
        tx.also(self.put());
    }

    fn put(self) -> Op {
        let Range { start, end } = self.unused;
        let numbers = [self.owner, self.expires, start, end, self.applied];
        Op::Put(
            self.key,
            numbers.into_iter().flat_map(u64::to_be_bytes).collect(),
        )
    }

    fn decode(key: Bytes, mut row: Bytes) -> Option<Self> {
        let mut next = || row.try_get_u64().ok();
        Some(Self {
            key,
            owner: next()?,
            expires: next()?,
            unused: next()?..next()?,
            applied: next()?,
        })
    }
}

/// Returns the error for a reservation that is missing, or that lacks changes that were applied.
pub(super) fn lost() -> Error {
    Error::conflict(
        "the node does not have the earlier changes of this client, probably because it crashed; \
         check the files and write them again",
    )
}

fn key(first: u64) -> Bytes {
    keys::setting(&format!("reservations/{first:016x}"))
}

fn owner(caller: &Caller) -> u64 {
    let key = caller
        .context
        .principal
        .key_id
        .as_deref()
        .unwrap_or_default();
    digest(format!("{} {key}", caller.actor()).as_bytes())
}
