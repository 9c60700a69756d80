//! Implements `flock` and `fcntl` locks that apply across all mounts of a zone.
//!
//! Pending writes to a file are committed as a version before a lock on it is released. When a lock
//! passes to another mount, the request waits until that mount's kernel caches have been
//! invalidated. Programs that coordinate through locks therefore always see each other's writes.

use std::ops::Range;
use std::time::Duration;

use fuser::{Errno, FileHandle, LockOwner, ReplyLock};
use nexus_kernel::Revision;
use nexus_types::{FileLock, FileLockKind, Ino};

use crate::bridge::{FuseResult, RequestError};
use crate::mappings;
use crate::mounted::Core;

pub(crate) mod held;

use held::{Interrupted, ReleaseGuard};

/// As in `asm-generic/fcntl.h`.
const SHARED: i32 = 0;
const EXCLUSIVE: i32 = 1;
pub(crate) const UNLOCK: i32 = 2;
/// The largest possible file offset, which the kernel uses to mean "to the end of the file".
const LAST_BYTE: u64 = i64::MAX as u64;
const ALL: Range<u64> = 0..LAST_BYTE + 1;
/// How long one call to the volume waits for a conflicting lock before it is repeated.
const WAIT: Duration = Duration::from_secs(30);

impl Core {
    /// Makes the kernel write back a program's dirty mapped pages before an exclusive lock is
    /// downgraded or released. On close, the kernel does this itself.
    pub(crate) async fn collect_mapped(
        &self,
        thread: u32,
        file: FileHandle,
        lock: &FileLock,
    ) -> FuseResult<()> {
        let ino = self.files.get(file)?.ino();
        let lets_others_in =
            !lock.exclusive && self.locks.holds_exclusive(&(ino, lock.kind, lock.owner));
        if lets_others_in && mappings::may_be_written_through(thread, ino).await {
            self.news.invalidate_content(ino).await;
        }
        Ok(())
    }

    /// Takes a lock without waiting, and invalidates the kernel's caches for the changes of
    /// previous holders.
    pub(crate) async fn lock(&self, file: FileHandle, lock: &FileLock) -> FuseResult<()> {
        let ino = self.files.get(file)?.ino();
        if !lock.exclusive && self.locks.holds(&(ino, lock.kind, lock.owner)) {
            // Downgrading lets others read what was written under the exclusive lock, so flush
            // first.
            self.flush_all(ino).await?;
        }
        // Closing a file releases its locks, but the kernel sends that release asynchronously,
        // possibly to another thread. Wait for it before reporting a conflict.
        let left = self.locks.left(ino);
        self.locks.wait_for_releases(ino).await;
        let mut news = self.take(file, lock).await;
        if is_refused(&news) && !left.is_empty() && self.locks.wait_for_close(ino, &left).await {
            news = self.take(file, lock).await;
        }
        if let Err(error) = self.news.catch_up(&*self.volume, news?).await {
            self.unlock(file, lock).await?;
            return Err(error.into());
        }
        Ok(())
    }

    async fn take(&self, file: FileHandle, lock: &FileLock) -> FuseResult<Revision> {
        let open = self.files.get(file)?;
        let owner = (open.ino(), lock.kind, lock.owner);
        let _turn = self.locks.turn(&owner).await;
        // Record the lock before requesting it, because the response may be lost.
        let had = self.locks.note(owner, file, lock.exclusive);
        let news = open.lock(lock).await.map_err(RequestError::from);
        if !had && is_refused(&news) {
            self.locks.forget(&owner);
        }
        news
    }

    /// Takes a lock, waiting until no conflicting lock is held.
    pub(crate) async fn wait_for_lock(
        &self,
        file: FileHandle,
        lock: &FileLock,
        interrupted: Interrupted,
    ) -> FuseResult<()> {
        loop {
            match self.lock(file, lock).await {
                refused if is_refused(&refused) => {}
                done => return done,
            }
            let open = self.files.get(file)?;
            tokio::select! {
                in_the_way = open.lock_in_the_way(lock, WAIT) => { in_the_way?; }
                // The kernel then restarts the call or terminates the program.
                () = interrupted.told.notified() => return Err(Errno::EINTR.into()),
            }
        }
    }

    /// Commits pending writes as a version, then releases the owner's locks in a range.
    pub(crate) async fn unlock(&self, file: FileHandle, lock: &FileLock) -> FuseResult<()> {
        let open = self.files.get(file)?;
        let owner = (open.ino(), lock.kind, lock.owner);
        if !self.locks.holds(&owner) {
            return Ok(());
        }
        // Release the lock even if the flush fails, so that other programs do not wait for ever.
        let flushed = self.flush_all(open.ino()).await;
        let _turn = self.locks.turn(&owner).await;
        if !open.unlock(lock).await? {
            self.locks.forget(&owner);
        }
        flushed
    }

    pub(crate) async fn lock_in_the_way(
        &self,
        file: FileHandle,
        lock: FileLock,
    ) -> FuseResult<Option<FileLock>> {
        let open = self.files.get(file)?;
        Ok(open.lock_in_the_way(&lock, Duration::ZERO).await?)
    }

    /// Handles a process closing a descriptor. This releases all of its `fcntl` locks on the file,
    /// whichever descriptor they were taken through.
    pub(crate) async fn closing(&self, file: FileHandle, owner: LockOwner) -> FuseResult<()> {
        let flock = (self.files.get(file)?.ino(), FileLockKind::Flock, file.0);
        self.locks.leave(flock);
        let flushed = self.flush(file).await;
        let unlocked = self.unlock(file, &all(FileLockKind::Fcntl, owner.0)).await;
        flushed.and(unlocked)
    }

    /// Releases the locks that were taken through an open file.
    pub(crate) async fn unlock_through(&self, file: FileHandle) {
        let owners = self.locks.through(file);
        let Some(&(ino, ..)) = owners.first() else {
            return;
        };
        let _releasing = ReleaseGuard::begin(&self.locks, ino);
        for owner in owners {
            let (_, kind, number) = owner;
            if let Err(refusal) = self.unlock(file, &all(kind, number)).await {
                let number = refusal.number("unlock");
                tracing::warn!(%ino, ?number, "cannot release a lock of a closed file; it stays held until the mount ends");
                self.locks.forget(&owner);
            }
        }
    }

    /// Commits the pending writes of every open file of an inode.
    async fn flush_all(&self, ino: Ino) -> FuseResult<()> {
        for open in self.files.of(ino) {
            self.flush_file(&*open).await?;
        }
        Ok(())
    }
}

/// Returns whether a request failed because another owner holds the lock.
fn is_refused<T>(answer: &FuseResult<T>) -> bool {
    matches!(answer, Err(RequestError::Error(error)) if error.fact("locked").is_some())
}

pub(crate) fn flock(file: FileHandle, kind: i32, process: u32) -> FileLock {
    FileLock {
        exclusive: kind == EXCLUSIVE,
        process,
        ..all(FileLockKind::Flock, file.0)
    }
}

/// Builds an `fcntl` lock. The kernel's range includes its last byte.
pub(crate) fn fcntl(
    owner: LockOwner,
    (start, last): (u64, u64),
    kind: i32,
    process: u32,
) -> FileLock {
    FileLock {
        kind: FileLockKind::Fcntl,
        owner: owner.0,
        range: start..last.saturating_add(1),
        exclusive: kind == EXCLUSIVE,
        process,
    }
}

fn all(kind: FileLockKind, owner: u64) -> FileLock {
    FileLock {
        kind,
        owner,
        range: ALL,
        exclusive: false,
        process: 0,
    }
}

pub(crate) fn answer_lock(reply: ReplyLock, found: Option<FileLock>) {
    let Some(lock) = found else {
        return reply.locked(0, 0, UNLOCK, 0);
    };
    let kind = if lock.exclusive { EXCLUSIVE } else { SHARED };
    reply.locked(lock.range.start, lock.range.end - 1, kind, lock.process);
}
