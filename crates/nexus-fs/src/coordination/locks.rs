//! Locks: leases on a file, a directory or an arbitrary name.
//!
//! A lock is either on an inode, so that it follows renames, or on a name that has no meaning to
//! the filesystem. Each grant is a lease that expires after its time to live (Gray and Cheriton,
//! "Leases", 1989). A lease's token is the revision of the commit that granted it, after the zone's
//! [term](terms), so the tokens of one lock increase. A change that carries a token as its
//! [fence](nexus_service_api::Fence) commits only while that lease is held. The guard that
//! enforces this is part of the change's own transaction.
//!
//! Locks are advisory: a change without a fence ignores them.
//!
//! The proposer of a commit reads the time from the zone's clock. A lease's expiry time is stored
//! in its row, and no store ever reads a clock.
//!
//! Grants, extensions and releases are not recorded in the operation log, because they change no
//! file and would drown out real changes. The log does record who ended another holder's lease,
//! either by force or by acquiring the lock after the lease had expired.

use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Guard, Op, Result, Revision, Timestamp};

use crate::history::log::ChangeKind;
use crate::records::{ChangeRecord, EndedLeaseRecord};
use crate::session::Session;
use crate::time::format_rfc3339;
use crate::tx::Tx;

mod acquire;
mod cancellation;
mod fence;
mod floors;
mod holding;
mod inspect;
mod judge;
pub(crate) mod memory;
mod resource;
mod rows;
mod sweep;
mod terms;
mod waiting;

pub(crate) use fence::{fence_guards, is_lost_lease_error};
pub use inspect::LOCKS_LIMIT_MAX;
pub use nexus_api::{
    AcquireOptions, Forced, Lease, LockMode, LockPage, LockState, LockWaiter as Waiter,
};
pub(crate) use resource::is_lock_name;
pub(crate) use rows::check_row;
pub(crate) use sweep::run as sweep;

use resource::Target;
use rows::Row;

/// The minimum time to live of a lease.
pub const LOCK_TTL_MIN: Duration = Duration::from_millis(1);
/// The maximum time to live of a lease. A lease can be extended any number of times.
pub const LOCK_TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// The maximum time that a caller can wait for a lease.
pub const LOCK_WAIT_MAX: Duration = Duration::from_secs(60 * 60);
/// The maximum number of permits of a counting lock, and of holders of a shared lock.
pub const LEASES_MAX: usize = 1000;
/// The maximum number of waiters for one lock.
pub const WAITERS_MAX: usize = 1000;
/// The maximum length in bytes of the name of a lock that is not on a file.
pub const LOCK_NAME_BYTES_MAX: usize = 255;

fn check(options: &AcquireOptions) -> Result<()> {
    check_ttl(options.ttl)?;
    if options.wait > LOCK_WAIT_MAX {
        return Err(Error::invalid(
            "the wait for a lock can be at most one hour; request the lock again after that",
        )
        .with("wait_ms", options.wait.as_millis()));
    }
    match options.mode.permits() {
        Some(permits) if !(1..=LEASES_MAX).contains(&(permits as usize)) => Err(Error::invalid(
            "a counting lock must have between 1 and 1000 permits",
        )
        .with("permits", permits)),
        _ => Ok(()),
    }
}

fn check_ttl(ttl: Duration) -> Result<()> {
    if (LOCK_TTL_MIN..=LOCK_TTL_MAX).contains(&ttl) {
        return Ok(());
    }
    Err(Error::invalid(
        "the time to live of a lease must be between 1 ms and 24 hours; request a short \
         lease and extend it as needed",
    )
    .with("ttl_ms", ttl.as_millis()))
}

/// Returns the lease that a row represents.
fn lease_of(target: &Target, row: &Row) -> Lease {
    let record = row.record.clone();
    Lease {
        resource: target.name.clone(),
        path: target.path.clone(),
        token: row.token(),
        mode: row.mode,
        holder: record.holder,
        on_behalf_of: record.on_behalf_of,
        session: record.session,
        acquired: Timestamp(record.since),
        expires: Timestamp(record.until),
    }
}

/// Which locks to list.
#[derive(Clone, Debug, Default)]
pub struct LockQuery {
    /// Only locks on this path or below it.
    pub path_prefix: Option<String>,
    /// Only locks that this principal, written as `kind:id`, holds or waits for.
    pub holder: Option<String>,
    /// The maximum number of locks in the page; 0 means 100.
    pub limit: usize,
    /// The cursor from the previous page.
    pub cursor: Option<String>,
}

/// The changes to one lock's rows that form one commit.
struct LockCommit {
    guards: Vec<Guard>,
    ops: Vec<Op>,
    notes: Vec<ChangeRecord>,
}

impl LockCommit {
    fn new() -> Self {
        Self {
            guards: Vec::new(),
            ops: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Removes a row, guarded by the revision at which it was read.
    fn remove(&mut self, key: Bytes, row: &Row) {
        self.guards
            .push(Guard::RevisionIs(key.clone(), row.revision));
        self.ops.push(Op::Delete(key));
    }

    /// Ends a holder's lease and records that in the operation log.
    fn end_lease(&mut self, kind: ChangeKind, target: &Target, row: &Row) {
        self.remove(rows::lease_key(&target.lock, row.stamp), row);
        self.notes.push(ChangeRecord {
            kind: kind.code(),
            path: target.shown().to_owned(),
            ino: target.ino().map_or(0, |ino| ino.0),
            lease: Some(EndedLeaseRecord {
                token: row.token(),
                holder: row.record.holder.clone(),
            }),
            ..ChangeRecord::default()
        });
    }

    /// Commits the changes, or returns `None` if a guard failed. The caller's fences are ignored,
    /// because a caller that has lost one lease must still be able to release another.
    async fn commit(self, session: &Session, durability: Durability) -> Result<Option<Revision>> {
        let mut tx = Tx::begin(&session.caller, 0);
        tx.is_unconditional();
        // Allow this on a full disk: a caller may need a lock before it can free space.
        tx.makes_room();
        for guard in self.guards {
            tx.add_guard(guard);
        }
        for op in self.ops {
            tx.also(op);
        }
        for note in self.notes {
            tx.record(note);
        }
        let committed = tx.commit(durability).await?;
        Ok(committed.map(|committed| committed.revision))
    }
}

/// Returns the error for an update that lost too many races.
fn too_busy(target: &Target) -> Error {
    Error::conflict("too many concurrent changes to this lock; try again")
        .with("resource", target.shown())
}

/// Adds the lock's holder, mode and expiry time to an error.
fn with_holder(error: Error, row: &Row) -> Error {
    error
        .with("holder", &row.record.holder)
        .with("mode", row.mode.as_str())
        .with("expires", format_rfc3339(row.until()))
}
