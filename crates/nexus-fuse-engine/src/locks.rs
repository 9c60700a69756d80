//! Locks of programs, where they hold among all mounts of a zone.
//!
//! What was written to a file is a version before a lock on it is given back. Who gets a lock after
//! somebody on another mount waits until the kernel has heard of what was changed there before. So
//! programs that share files by way of locks find in them what the others left, whatever the kernel
//! remembers.

use std::ops::Range;
use std::time::Duration;

use fuser::{Errno, FileHandle, LockOwner, ReplyLock};
use nexus_kernel::Revision;
use nexus_types::{FileLock, FileLockKind, Ino};

use crate::bridge::{Answer, Refusal};
use crate::mappings;
use crate::mounted::Core;

pub(crate) mod held;

use held::{GivingBack, Interrupted};

/// As in `asm-generic/fcntl.h`.
const SHARED: i32 = 0;
const EXCLUSIVE: i32 = 1;
pub(crate) const UNLOCK: i32 = 2;
/// What the kernel calls the end of a file, wherever it is: the last byte that there can be.
const LAST_BYTE: u64 = i64::MAX as u64;
const ALL: Range<u64> = 0..LAST_BYTE + 1;
/// How long the volume is to wait before it is asked again.
const WAIT: Duration = Duration::from_secs(30);

impl Core {
    /// Has the kernel write what a program has changed through its memory, if others may read it
    /// from now on. When a file is closed, the kernel does so by itself.
    pub(crate) async fn collect_mapped(
        &self,
        thread: u32,
        file: FileHandle,
        lock: &FileLock,
    ) -> Answer<()> {
        let ino = self.files.get(file)?.ino();
        let lets_others_in = !lock.exclusive && self.locks.has_alone(&(ino, lock.kind, lock.owner));
        if lets_others_in && mappings::may_be_written_through(thread, ino).await {
            self.news.forget_content(ino).await;
        }
        Ok(())
    }

    /// Takes a lock at once, and sees that the kernel knows what others did who had one before.
    pub(crate) async fn lock(&self, file: FileHandle, lock: &FileLock) -> Answer<()> {
        let ino = self.files.get(file)?.ino();
        if !lock.exclusive && self.locks.holds(&(ino, lock.kind, lock.owner)) {
            // Others may read from now on what it has written alone.
            self.flush_all(ino).await?;
        }
        // Whoever has closed a file has given its locks back, but the kernel does not wait for what
        // comes of that, and may tell another thread of it.
        let left = self.locks.left(ino);
        self.locks.until_given_back(ino).await;
        let mut news = self.take(file, lock).await;
        if is_refused(&news) && !left.is_empty() && self.locks.until_told(ino, &left).await {
            news = self.take(file, lock).await;
        }
        if let Err(error) = self.news.catch_up(&*self.volume, news?).await {
            self.unlock(file, lock).await?;
            return Err(error.into());
        }
        Ok(())
    }

    async fn take(&self, file: FileHandle, lock: &FileLock) -> Answer<Revision> {
        let open = self.files.get(file)?;
        let owner = (open.ino(), lock.kind, lock.owner);
        let _turn = self.locks.turn(&owner).await;
        // Before it is asked for: whether it was granted may never be known.
        let had = self.locks.note(owner, file, lock.exclusive);
        let news = open.lock(lock).await.map_err(Refusal::from);
        if !had && is_refused(&news) {
            self.locks.forget(&owner);
        }
        news
    }

    /// The same, once nobody is in the way.
    pub(crate) async fn wait_for_lock(
        &self,
        file: FileHandle,
        lock: &FileLock,
        interrupted: Interrupted,
    ) -> Answer<()> {
        loop {
            match self.lock(file, lock).await {
                refused if is_refused(&refused) => {}
                done => return done,
            }
            let open = self.files.get(file)?;
            tokio::select! {
                in_the_way = open.lock_in_the_way(lock, WAIT) => { in_the_way?; }
                // The kernel begins anew, or ends the program.
                () = interrupted.told.notified() => return Err(Errno::EINTR.into()),
            }
        }
    }

    /// Gives back what an owner has in a range; before, what was written becomes a version.
    pub(crate) async fn unlock(&self, file: FileHandle, lock: &FileLock) -> Answer<()> {
        let open = self.files.get(file)?;
        let owner = (open.ino(), lock.kind, lock.owner);
        if !self.locks.holds(&owner) {
            return Ok(());
        }
        // Others are not to wait for ever, whatever becomes of it.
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
    ) -> Answer<Option<FileLock>> {
        let open = self.files.get(file)?;
        Ok(open.lock_in_the_way(&lock, Duration::ZERO).await?)
    }

    /// A process closes a file: its `fcntl` locks on it go, whichever descriptor they were taken
    /// through.
    pub(crate) async fn closing(&self, file: FileHandle, owner: LockOwner) -> Answer<()> {
        let flock = (self.files.get(file)?.ino(), FileLockKind::Flock, file.0);
        self.locks.leave(flock);
        let flushed = self.flush(file).await;
        let unlocked = self.unlock(file, &all(FileLockKind::Fcntl, owner.0)).await;
        flushed.and(unlocked)
    }

    /// An open file goes, and with it the locks that are of it.
    pub(crate) async fn unlock_through(&self, file: FileHandle) {
        let owners = self.locks.through(file);
        let Some(&(ino, ..)) = owners.first() else {
            return;
        };
        let _giving_back = GivingBack::begin(&self.locks, ino);
        for owner in owners {
            let (_, kind, number) = owner;
            if let Err(refusal) = self.unlock(file, &all(kind, number)).await {
                let number = refusal.number("unlock");
                tracing::warn!(%ino, ?number, "a lock of a closed file is left to end with the mount");
                self.locks.forget(&owner);
            }
        }
    }

    /// Makes versions of what was written to a file, through whichever descriptor.
    async fn flush_all(&self, ino: Ino) -> Answer<()> {
        for open in self.files.of(ino) {
            self.flush_file(&*open).await?;
        }
        Ok(())
    }
}

/// Whether others hold the lock.
fn is_refused<T>(answer: &Answer<T>) -> bool {
    matches!(answer, Err(Refusal::Error(error)) if error.fact("locked").is_some())
}

pub(crate) fn flock(file: FileHandle, kind: i32, process: u32) -> FileLock {
    FileLock {
        exclusive: kind == EXCLUSIVE,
        process,
        ..all(FileLockKind::Flock, file.0)
    }
}

/// The kernel names the last byte.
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
