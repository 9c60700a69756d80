//! Whole-file locks (`flock(2)`) and byte-range locks (`fcntl(2)`) that programs take through a
//! mount.
//!
//! These locks apply across all mounts of a zone. They are kept only in memory, because they belong
//! to processes and open files and end with them. Each mount takes its locks through its own
//! [`Locker`], and dropping the locker releases them. Leases, which survive a restart of the node,
//! are a separate feature in `locks`.
//!
//! `ranges` contains the range algorithm, separate from the code that waits.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use nexus_service_api::helpers::none_if;

use crate::files::handles::Handle;
use crate::session::Session;
use crate::shared::Shared;
use crate::types::Ino;

mod ranges;
pub(crate) mod table;

pub use nexus_api::{FileLock, FileLockKind};
use table::{OtherReleases, Refused};

/// The maximum number of file locks that one mount may hold.
pub const FILE_LOCKS_MAX: usize = 65_536;
/// The byte of an SQLite database's `-shm` file that each connection locks before it maps the file.
const WAL_INDEX_IN_USE: Range<u64> = 128..129;

/// The owner of one mount's file locks. Dropping it releases them.
pub struct Locker {
    zone: Arc<Shared>,
    number: u64,
}

impl Session {
    /// Creates a [`Locker`], through which a mount takes file locks.
    #[must_use]
    pub fn locker(&self) -> Locker {
        Locker {
            zone: Arc::clone(&self.zone),
            number: self.zone.file_locks.join(),
        }
    }

    /// Takes an exclusive `fcntl` lock on a whole file, unless a program holds one on any part of it.
    #[doc(hidden)]
    #[must_use]
    pub fn lock_out(&self, ino: Ino) -> Option<Locker> {
        let (locker, locks) = (self.locker(), &self.zone.file_locks);
        let whole = FileLock {
            kind: FileLockKind::Fcntl,
            owner: 0,
            range: 0..u64::MAX,
            exclusive: true,
            process: 0,
        };
        locks.mark_internal(locker.number);
        locks.take(locker.number, ino, &whole).ok().map(|_| locker)
    }

    /// Returns how many locks programs hold in the whole zone.
    #[doc(hidden)]
    #[must_use]
    pub fn count_file_locks(&self) -> usize {
        self.zone.file_locks.count_of_programs()
    }
}

#[compile_once]
impl Handle {
    /// Takes a lock without waiting, replacing any lock that its owner has on the same bytes. A
    /// refused `fcntl` lock leaves the owner's locks unchanged. As on Linux, converting a `flock`
    /// lock between shared and exclusive releases the old lock first.
    ///
    /// If other lockers have released locks since this locker last took one, returns the zone's
    /// current revision: a caller that caches data must catch up to that revision first. Otherwise
    /// returns revision zero.
    ///
    /// # Errors
    ///
    /// `Conflict` with the fact `locked` if another owner holds a conflicting lock, `LimitExceeded`
    /// with the fact `locks_max`, and `NotFound`. `PermissionDenied` without access; an exclusive
    /// lock requires write access. `Conflict` with the fact `busy` if the lock would let a second
    /// locker open an SQLite database in WAL mode.
    pub async fn lock(&self, locker: &Locker, lock: &FileLock) -> Result<Revision> {
        let (session, ino) = (self.session(), self.ino());
        let action = match lock.exclusive {
            true => Action::Write,
            false => Action::Read,
        };
        let _admitted = self.admit_change().await?;
        session.caller.permit_inode(action, ino).await?;
        check_range(&lock.range)?;
        let locks = &session.zone.file_locks;
        let taken = match self.opens_wal_index(lock).await? {
            true => locks.take_within_locker(locker.number, ino, lock),
            false => locks.take(locker.number, ino, lock),
        };
        match taken.map_err(|refused| refused.of(ino))? {
            OtherReleases::Some => session.zone.revision().await,
            OtherReleases::None => Ok(Revision::ZERO),
        }
    }

    /// Returns whether a lock is that of a new connection to an SQLite database in WAL mode. Such
    /// connections share memory, which two mounts do not, and would overwrite each other's commits.
    async fn opens_wal_index(&self, lock: &FileLock) -> Result<bool> {
        if lock.range != WAL_INDEX_IN_USE || lock.exclusive {
            return Ok(false);
        }
        let path = none_if(Kind::NotFound, self.session().path_of(self.ino()).await)?;
        Ok(path.is_some_and(|path| path.ends_with("-shm")))
    }

    /// Releases whatever `lock`'s owner holds in the range of `lock`. Returns whether the owner
    /// still has other locks on the file.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` with the fact `locks_max` if splitting a lock in two would exceed the limit.
    pub fn unlock(&self, locker: &Locker, lock: &FileLock) -> Result<bool> {
        let (locks, ino) = (&self.session().zone.file_locks, self.ino());
        let given_back = locks.release(locker.number, ino, lock);
        given_back.map_err(|refused| refused.of(ino))
    }

    /// Waits up to `wait` until no lock conflicts with `lock`. Returns a conflicting lock if one
    /// remains.
    ///
    /// # Errors
    ///
    /// `Conflict` with the fact `deadlock` if the conflicting holder is itself waiting for this
    /// lock's owner. Also `NotFound` and `PermissionDenied`.
    ///
    /// # Cancel safety
    ///
    /// The future can be dropped at any time.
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
            Err(_) => Ok(locks.conflicting(locker.number, ino, lock)),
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
                Error::conflict("another owner holds a conflicting lock on these bytes")
                    .with("locked", true)
            }
            Self::OtherLocker => Error::conflict(
                "this SQLite database is open in WAL mode on another mount; close it there, or \
                 set its journal_mode to DELETE",
            )
            .with("busy", true),
            Self::Deadlock => Error::conflict(
                "deadlock: the holder of this lock is waiting for one of your locks; \
                 release yours first",
            )
            .with("deadlock", true),
            Self::TooMany => {
                Error::limit("a mount can hold at most 65,536 file locks; release some")
                    .with("locks_max", FILE_LOCKS_MAX)
            }
        };
        error.with("on", ino)
    }
}

fn check_range(range: &Range<u64>) -> Result<()> {
    if range.start < range.end {
        return Ok(());
    }
    Err(Error::invalid("a lock must cover at least one byte")
        .with("start", range.start)
        .with("end", range.end))
}
