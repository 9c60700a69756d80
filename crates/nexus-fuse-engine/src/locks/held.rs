//! Tracks the owners that hold locks through this mount, and the releases that are in progress.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use fuser::{FileHandle, RequestId};
use nexus_types::{FileLockKind, Ino};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// How long to wait for the kernel's `release` request after a file was closed.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);
/// The number of mutexes that owners are hashed to.
const TURNS: usize = 64;

/// The locks that programs have taken through this mount.
pub(crate) struct Locks {
    /// The owners that may hold a lock.
    owners: Mutex<HashMap<Owner, LockAcquisition>>,
    /// Serialises each owner's calls to the volume, so that `owners` agrees with the volume.
    turns: [tokio::sync::Mutex<()>; TURNS],
    /// The `flock` owners whose open file has had a descriptor closed. If it was the last
    /// descriptor, a `release` request follows, but `close` does not wait for it.
    left: Mutex<HashSet<Owner>>,
    /// The closed files whose locks are being released, counted by inode.
    closed: Mutex<HashMap<Ino, usize>>,
    release_changed: Notify,
    /// The requests that are waiting for a lock.
    waiting: Mutex<HashMap<RequestId, Arc<Notify>>>,
}

/// Identifies the owner of a lock. The kernel reuses its owner ids after a close, so the owner of a
/// `flock` is this mount's file handle, which is never reused.
pub(super) type Owner = (Ino, FileLockKind, u64);

/// How an owner acquired its locks on a file.
#[derive(Clone, Copy)]
struct LockAcquisition {
    /// The open file through which the latest lock was taken.
    through: FileHandle,
    /// Whether any of the locks was exclusive.
    exclusive: bool,
}

impl Default for Locks {
    fn default() -> Self {
        Self {
            owners: Mutex::default(),
            turns: std::array::from_fn(|_| tokio::sync::Mutex::default()),
            left: Mutex::default(),
            closed: Mutex::default(),
            release_changed: Notify::default(),
            waiting: Mutex::default(),
        }
    }
}

/// Receives a notification when a request is interrupted.
pub(crate) struct Interrupted {
    request: RequestId,
    pub(super) told: Arc<Notify>,
    locks: Arc<Locks>,
}

impl Drop for Interrupted {
    fn drop(&mut self) {
        self.locks.waiting.lock().remove(&self.request);
    }
}

impl Locks {
    pub(crate) fn interruptible(self: &Arc<Self>, request: RequestId) -> Interrupted {
        let told = Arc::new(Notify::new());
        self.waiting.lock().insert(request, Arc::clone(&told));
        Interrupted {
            request,
            told,
            locks: Arc::clone(self),
        }
    }

    pub(crate) fn interrupt(&self, request: RequestId) {
        if let Some(told) = self.waiting.lock().get(&request) {
            told.notify_one();
        }
    }

    /// Interrupts all waiting requests, when the FUSE connection ends.
    pub(crate) fn interrupt_all(&self) {
        self.waiting
            .lock()
            .values()
            .for_each(|told| told.notify_one());
    }

    pub(super) async fn turn(&self, (ino, _, owner): &Owner) -> tokio::sync::MutexGuard<'_, ()> {
        let turn = (ino.0 ^ owner) % TURNS as u64;
        self.turns[turn as usize].lock().await
    }

    /// Waits for the releases that are in progress on a file.
    pub(super) async fn wait_for_releases(&self, ino: Ino) {
        let is_given_back = || !self.closed.lock().contains_key(&ino);
        self.until(is_given_back).await;
    }

    /// Returns the `flock` owners of an inode whose file may already be closed.
    pub(super) fn left(&self, ino: Ino) -> Vec<Owner> {
        let left = self.left.lock();
        let of_it = left.iter().filter(|(of, ..)| *of == ino);
        of_it.copied().collect()
    }

    /// Waits briefly for the kernel to release the files of these owners, and returns whether all
    /// of them were released.
    pub(super) async fn wait_for_close(&self, ino: Ino, left: &[Owner]) -> bool {
        let are_closed = || !left.iter().any(|owner| self.holds(owner));
        let told = self.until(|| self.closed.lock().contains_key(&ino) || are_closed());
        if tokio::time::timeout(RELEASE_TIMEOUT, told).await.is_err() {
            // The files are still open through other descriptors, so later requests should not wait
            // for them.
            self.left.lock().retain(|owner| !left.contains(owner));
            return false;
        }
        self.wait_for_releases(ino).await;
        are_closed()
    }

    /// Waits until a condition holds, checking it whenever a release begins or ends.
    async fn until(&self, is_so: impl Fn() -> bool) {
        loop {
            let closed = self.release_changed.notified();
            if is_so() {
                return;
            }
            closed.await;
        }
    }

    pub(super) fn holds(&self, owner: &Owner) -> bool {
        self.owners.lock().contains_key(owner)
    }

    /// Returns whether the owner may hold an exclusive lock.
    pub(super) fn holds_exclusive(&self, owner: &Owner) -> bool {
        let owners = self.owners.lock();
        owners.get(owner).is_some_and(|holding| holding.exclusive)
    }

    /// Records that the owner may hold a lock, and returns whether that was already recorded.
    pub(super) fn note(&self, owner: Owner, through: FileHandle, exclusive: bool) -> bool {
        let mut owners = self.owners.lock();
        let had = owners.get(&owner).copied();
        let exclusive = exclusive || had.is_some_and(|had| had.exclusive);
        owners.insert(owner, LockAcquisition { through, exclusive });
        had.is_some()
    }

    pub(super) fn forget(&self, owner: &Owner) {
        self.owners.lock().remove(owner);
        self.left.lock().remove(owner);
    }

    /// Records that a descriptor was closed of an open file that may hold a `flock`.
    pub(super) fn leave(&self, flock: Owner) {
        if self.holds(&flock) {
            self.left.lock().insert(flock);
        }
    }

    /// Returns the owners that took their latest lock through this open file.
    pub(super) fn through(&self, file: FileHandle) -> Vec<Owner> {
        let owners = self.owners.lock();
        let through = owners.iter().filter(|(_, holding)| holding.through == file);
        through.map(|(owner, _)| *owner).collect()
    }
}

/// A guard that marks the locks on a file as being released.
pub(super) struct ReleaseGuard<'a>(&'a Locks, Ino);

impl<'a> ReleaseGuard<'a> {
    pub(super) fn begin(locks: &'a Locks, ino: Ino) -> Self {
        *locks.closed.lock().entry(ino).or_default() += 1;
        locks.release_changed.notify_waiters();
        Self(locks, ino)
    }
}

impl Drop for ReleaseGuard<'_> {
    fn drop(&mut self) {
        let Self(locks, ino) = self;
        let mut closed = locks.closed.lock();
        if let Some(count) = closed.get_mut(ino) {
            *count -= 1;
            if *count == 0 {
                closed.remove(ino);
            }
        }
        locks.release_changed.notify_waiters();
    }
}
