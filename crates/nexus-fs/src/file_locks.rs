//! Locks that programs take on files, by `flock(2)`, and on ranges of them, by `fcntl(2)`.
//!
//! They hold among all mounts of a zone, and are kept in memory: they belong to processes and open
//! files, and end with them. Each mount takes them through a [`Locker`] of its own, and when that
//! goes, so do its locks. Leases, which outlive a node, are another thing (`locks`).
//!
//! The algorithm is apart from all waiting, in `ranges`.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use crate::handles::Handle;
use crate::session::Session;
use crate::shared::Shared;
use crate::types::Ino;

mod ranges;
pub(crate) mod table;

pub use nexus_api::{FileLock, FileLockKind};
use table::{News, Refused};

/// Most locks of one mount.
pub const FILE_LOCKS_MAX: usize = 65_536;

/// What holds the locks of one mount. They go with it.
pub struct Locker {
    zone: Arc<Shared>,
    number: u64,
}

impl Session {
    /// For a mount to take locks with.
    #[must_use]
    pub fn locker(&self) -> Locker {
        Locker {
            zone: Arc::clone(&self.zone),
            number: self.zone.file_locks.join(),
        }
    }
}

#[compile_once]
impl Handle {
    /// Takes a lock at once, in place of what its owner has on the same bytes. An `fcntl` lock that
    /// is refused leaves the owner's as they were; a `flock` of the other sort is given up before,
    /// as on Linux.
    ///
    /// Answers up to which revision there may be changes that others made before they gave back
    /// locks, where this locker has not heard of it: who goes by what it remembers looks at those
    /// first.
    ///
    /// # Errors
    ///
    /// `Conflict` with the fact `locked` when others are in the way; `LimitExceeded` with
    /// `locks_max`; `NotFound`; `PermissionDenied`: an exclusive lock takes the right to write.
    pub async fn lock(&self, locker: &Locker, lock: &FileLock) -> Result<Revision> {
        let (session, ino) = (self.session(), self.ino());
        let action = match lock.exclusive {
            true => Action::Write,
            false => Action::Read,
        };
        session.caller.permit_inode(action, ino).await?;
        check_range(&lock.range)?;
        let taken = session.zone.file_locks.take(locker.number, ino, lock);
        match taken.map_err(|refused| refused.of(ino))? {
            News::Some => session.zone.revision().await,
            News::None => Ok(Revision::ZERO),
        }
    }

    /// Gives back what `lock`'s owner holds in its range, if that is anything; says whether it has
    /// others on the file.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` with `locks_max` where two locks would be left of one.
    pub fn unlock(&self, locker: &Locker, lock: &FileLock) -> Result<bool> {
        let (locks, ino) = (&self.session().zone.file_locks, self.ino());
        let given_back = locks.give_back(locker.number, ino, lock);
        given_back.map_err(|refused| refused.of(ino))
    }

    /// A lock that is in the way of this one, if there is any; waits so long for it to go.
    ///
    /// # Errors
    ///
    /// `Conflict` with the fact `deadlock` when whoever is in the way waits for this lock's owner
    /// in turn; `NotFound`, `PermissionDenied`.
    ///
    /// # Cancel safety
    ///
    /// May be dropped at will.
    pub async fn lock_in_the_way(
        &self,
        locker: &Locker,
        lock: &FileLock,
        wait: Duration,
    ) -> Result<Option<FileLock>> {
        let (session, ino) = (self.session(), self.ino());
        session.caller.permit_inode(Action::Read, ino).await?;
        check_range(&lock.range)?;
        let locks = &session.zone.file_locks;
        let free = locks.free(locker.number, ino, lock);
        match tokio::time::timeout(wait, free).await {
            Ok(free) => free.map(|()| None).map_err(|refused| refused.of(ino)),
            Err(_) => Ok(locks.in_the_way(locker.number, ino, lock)),
        }
    }
}

impl Drop for Locker {
    fn drop(&mut self) {
        self.zone.file_locks.leave(self.number);
    }
}

impl Refused {
    fn of(self, ino: Ino) -> Error {
        let error = match self {
            Self::Locked => {
                Error::conflict("somebody else holds a lock on these bytes").with("locked", true)
            }
            Self::Deadlock => Error::conflict(
                "whoever holds a lock on these bytes waits for one of yours; give yours back first",
            )
            .with("deadlock", true),
            Self::TooMany => Error::limit("a mount has at most 65,536 locks; give some back")
                .with("locks_max", FILE_LOCKS_MAX),
        };
        error.with("on", ino)
    }
}

fn check_range(range: &Range<u64>) -> Result<()> {
    if range.start < range.end {
        return Ok(());
    }
    Err(Error::invalid("a lock is on one byte at least")
        .with("start", range.start)
        .with("end", range.end))
}
