//! Who has taken locks through a mount, and what is on its way back.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use fuser::{FileHandle, RequestId};
use nexus_types::{FileLockKind, Ino};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Within what time the kernel tells of a file that was closed.
const TOLD_WITHIN: Duration = Duration::from_millis(100);
/// Owners of the same remainder have their turns in common.
const TURNS: usize = 64;

/// What programs have locked through this mount.
pub(crate) struct Locks {
    /// Owners who may hold a lock.
    owners: Mutex<HashMap<Owner, Holding>>,
    /// For one owner the volume is asked one thing at a time, so that what is noted of it is what
    /// the volume has.
    turns: [tokio::sync::Mutex<()>; TURNS],
    /// Those with a `flock` on an open file that somebody has closed a descriptor of. If it was the
    /// last, the kernel tells of that too, but whoever closed it does not wait for it.
    left: Mutex<HashSet<Owner>>,
    /// Files that were closed, and whose locks are on their way back.
    closed: Mutex<HashMap<Ino, usize>>,
    news_of_closed: Notify,
    /// Requests that wait for a lock.
    waiting: Mutex<HashMap<RequestId, Arc<Notify>>>,
}

/// Whoever closes a file may be followed by another that the kernel calls the same. So the owner of
/// a `flock` is the open file, by its number here, which is never given twice.
pub(super) type Owner = (Ino, FileLockKind, u64);

/// How somebody came by locks on a file.
#[derive(Clone, Copy)]
struct Holding {
    /// The open file that the last one was taken through.
    through: FileHandle,
    /// Whether one of them was exclusive.
    exclusive: bool,
}

impl Default for Locks {
    fn default() -> Self {
        Self {
            owners: Mutex::default(),
            turns: std::array::from_fn(|_| tokio::sync::Mutex::default()),
            left: Mutex::default(),
            closed: Mutex::default(),
            news_of_closed: Notify::default(),
            waiting: Mutex::default(),
        }
    }
}

/// Hears when a request is interrupted.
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

    /// Nobody is there to wait any more.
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

    /// Waits for locks on a file that are on their way back.
    pub(super) async fn until_given_back(&self, ino: Ino) {
        let is_given_back = || !self.closed.lock().contains_key(&ino);
        self.until(is_given_back).await;
    }

    /// Those with a `flock` on an inode whose file may be closed already.
    pub(super) fn left(&self, ino: Ino) -> Vec<Owner> {
        let left = self.left.lock();
        let of_it = left.iter().filter(|(of, ..)| *of == ino);
        of_it.copied().collect()
    }

    /// Waits for what the kernel may have yet to tell of files that were left; says whether all of
    /// them are closed.
    pub(super) async fn until_told(&self, ino: Ino, left: &[Owner]) -> bool {
        let are_closed = || !left.iter().any(|owner| self.holds(owner));
        let told = self.until(|| self.closed.lock().contains_key(&ino) || are_closed());
        if tokio::time::timeout(TOLD_WITHIN, told).await.is_err() {
            // They are open elsewhere, and nobody is to wait for them again.
            self.left.lock().retain(|owner| !left.contains(owner));
            return false;
        }
        self.until_given_back(ino).await;
        are_closed()
    }

    /// Waits until something is so that comes of files being closed.
    async fn until(&self, is_so: impl Fn() -> bool) {
        loop {
            let closed = self.news_of_closed.notified();
            if is_so() {
                return;
            }
            closed.await;
        }
    }

    pub(super) fn holds(&self, owner: &Owner) -> bool {
        self.owners.lock().contains_key(owner)
    }

    /// Whether somebody may have an exclusive lock.
    pub(super) fn has_alone(&self, owner: &Owner) -> bool {
        let owners = self.owners.lock();
        owners.get(owner).is_some_and(|holding| holding.exclusive)
    }

    /// Notes that somebody may have a lock from now on; says whether that was so before.
    pub(super) fn note(&self, owner: Owner, through: FileHandle, exclusive: bool) -> bool {
        let mut owners = self.owners.lock();
        let had = owners.get(&owner).copied();
        let exclusive = exclusive || had.is_some_and(|had| had.exclusive);
        owners.insert(owner, Holding { through, exclusive });
        had.is_some()
    }

    pub(super) fn forget(&self, owner: &Owner) {
        self.owners.lock().remove(owner);
        self.left.lock().remove(owner);
    }

    /// Somebody closes a descriptor of the open file that may have a `flock`.
    pub(super) fn leave(&self, flock: Owner) {
        if self.holds(&flock) {
            self.left.lock().insert(flock);
        }
    }

    /// Those who took their last lock through an open file.
    pub(super) fn through(&self, file: FileHandle) -> Vec<Owner> {
        let owners = self.owners.lock();
        let through = owners.iter().filter(|(_, holding)| holding.through == file);
        through.map(|(owner, _)| *owner).collect()
    }
}

/// Locks on a file that are on their way back.
pub(super) struct GivingBack<'a>(&'a Locks, Ino);

impl<'a> GivingBack<'a> {
    pub(super) fn begin(locks: &'a Locks, ino: Ino) -> Self {
        *locks.closed.lock().entry(ino).or_default() += 1;
        locks.news_of_closed.notify_waiters();
        Self(locks, ino)
    }
}

impl Drop for GivingBack<'_> {
    fn drop(&mut self) {
        let Self(locks, ino) = self;
        let mut closed = locks.closed.lock();
        if let Some(count) = closed.get_mut(ino) {
            *count -= 1;
            if *count == 0 {
                closed.remove(ino);
            }
        }
        locks.news_of_closed.notify_waiters();
    }
}
