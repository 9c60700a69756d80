//! Locks: leases on a file, a directory or a free name.
//!
//! A lock is on an inode, so that it follows renames, or on a name that means nothing to the
//! filesystem. A grant is a lease: it ends by itself after its time to live (Gray and Cheriton,
//! "Leases", 1989), and its token is the revision of the commit that granted it, so that of one
//! lock later tokens are larger. A change that carries a token as its
//! [fence](nexus_service_api::Fence) is committed only while that lease is held; the guard that
//! sees to it is part of the change's own transaction.
//!
//! Locks are advisory: a change without a fence does not ask for them.
//!
//! What time it is, is decided by whoever proposes a commit, from the zone's clock; the end of a
//! lease is in its row, and no store ever reads a clock.
//!
//! Grants, extensions and releases are not in the operation log, since they change no file and
//! would drown what does. On record is who took a lease from somebody: by force, or because it
//! had expired when another was granted one.

use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Guard, Op, Result, Revision, Timestamp};

use crate::log::ChangeKind;
use crate::records::{ChangeRecord, EndedLeaseRecord};
use crate::session::Session;
use crate::time::format_rfc3339;
use crate::tx::Tx;

mod acquire;
mod fence;
mod floors;
mod holding;
mod inspect;
mod judge;
pub(crate) mod memory;
mod presence;
mod resource;
mod rows;
mod sweep;
mod waiting;

pub(crate) use fence::{fence_guards, is_of_lost_lease};
pub use inspect::LOCKS_LIMIT_MAX;
pub use nexus_api::{
    AcquireOptions, Forced, Lease, LockMode, LockPage, LockState, LockWaiter as Waiter,
};
pub(crate) use resource::is_lock_name;
pub(crate) use rows::check_row;
pub(crate) use sweep::run as sweep;

use resource::Target;
use rows::Row;

/// Shortest time to live of a lease.
pub const LOCK_TTL_MIN: Duration = Duration::from_millis(1);
/// Longest time to live of a lease; it can be extended for as long as it is needed.
pub const LOCK_TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Longest wait for a lease.
pub const LOCK_WAIT_MAX: Duration = Duration::from_secs(60 * 60);
/// Most permits of a counting lock, and most who share one.
pub const LEASES_MAX: usize = 1000;
/// Most who wait for one lock.
pub const WAITERS_MAX: usize = 1000;
/// Most bytes in the name of a lock that is on no file.
pub const LOCK_NAME_BYTES_MAX: usize = 255;

fn check(options: &AcquireOptions) -> Result<()> {
    check_ttl(options.ttl)?;
    if options.wait > LOCK_WAIT_MAX {
        return Err(
            Error::invalid("wait for a lock for up to an hour, and then ask again")
                .with("wait_ms", options.wait.as_millis()),
        );
    }
    match options.mode.permits() {
        Some(permits) if !(1..=LEASES_MAX).contains(&(permits as usize)) => {
            Err(Error::invalid("a counting lock has 1 to 1000 permits").with("permits", permits))
        }
        _ => Ok(()),
    }
}

fn check_ttl(ttl: Duration) -> Result<()> {
    if (LOCK_TTL_MIN..=LOCK_TTL_MAX).contains(&ttl) {
        return Ok(());
    }
    Err(Error::invalid(
        "a lease is for 1 ms to 24 hours; ask for a short one and extend it while it is needed",
    )
    .with("ttl_ms", ttl.as_millis()))
}

/// The lease that a row grants.
fn lease_of(target: &Target, row: &Row) -> Lease {
    let record = row.record.clone();
    Lease {
        resource: target.name.clone(),
        path: target.path.clone(),
        token: row.stamp,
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
    /// Those on this path and below it.
    pub path_prefix: Option<String>,
    /// Those that somebody, as `kind:id`, holds or waits for.
    pub holder: Option<String>,
    /// Most locks in the page; 0 stands for 100.
    pub limit: usize,
    /// Continue after the page that gave this cursor.
    pub cursor: Option<String>,
}

/// A change of the rows of one lock: one commit.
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

    /// Removes a row, insisting that it is as it was read.
    fn remove(&mut self, key: Bytes, row: &Row) {
        self.guards
            .push(Guard::RevisionIs(key.clone(), row.revision));
        self.ops.push(Op::Delete(key));
    }

    /// Ends somebody's lease, and says so in the log.
    fn end_lease(&mut self, kind: ChangeKind, target: &Target, row: &Row) {
        self.remove(rows::lease_key(&target.lock, row.stamp), row);
        self.notes.push(ChangeRecord {
            kind: kind.code(),
            path: target.shown().to_owned(),
            ino: target.ino().map_or(0, |ino| ino.0),
            lease: Some(EndedLeaseRecord {
                token: row.stamp,
                holder: row.record.holder.clone(),
            }),
            ..ChangeRecord::default()
        });
    }

    /// Commits; `None` after a lost race. It need not stand on the caller's fences: whoever has
    /// lost a lease must still be able to give up another.
    async fn commit(self, session: &Session, durability: Durability) -> Result<Option<Revision>> {
        let mut tx = Tx::begin(&session.caller, 0);
        tx.is_unconditional();
        // Who makes room may have to lock others out first.
        tx.makes_room();
        for guard in self.guards {
            tx.insist(guard);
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

/// After so many lost races.
fn too_busy(target: &Target) -> Error {
    Error::conflict("others kept changing this lock first; try again")
        .with("resource", target.shown())
}

/// Adds who holds a lock to an error about it.
fn with_holder(error: Error, row: &Row) -> Error {
    error
        .with("holder", &row.record.holder)
        .with("mode", row.mode.as_str())
        .with("expires", format_rfc3339(row.until()))
}
