//! The table of all `flock` and `fcntl` locks in a zone, with their waiters and deadlock detection.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::ranges::{Held, Ranges};
use super::{FILE_LOCKS_MAX, FileLock, FileLockKind};
use crate::types::Ino;

/// The maximum length of a chain of waiters that deadlock detection follows.
const WAIT_CHAIN_MAX: usize = 64;

/// The file locks of a zone.
#[derive(Default)]
pub(crate) struct FileLocks(Mutex<Table>);

#[derive(Default)]
struct Table {
    files: HashMap<File, FileState>,
    lockers: HashMap<u64, LockerState>,
    last_locker: u64,
    /// The holders that are waiting for an `fcntl` lock, each with the file and the requested lock.
    waiting: HashMap<Holder, (File, Held<Holder>)>,
    /// The total number of lock releases.
    given_back: u64,
}

/// A file and a kind of lock. `flock` and `fcntl` locks never conflict with each other.
type File = (Ino, FileLockKind);

#[derive(Default)]
struct FileState {
    ranges: Ranges<Holder>,
    /// Wakes the waiters when a lock is released.
    changed: Arc<Notify>,
}

#[derive(Default)]
struct LockerState {
    locks: usize,
    /// Whether the node itself takes these locks.
    is_internal: bool,
    /// The number of releases by this locker.
    gave: u64,
    /// The number of releases by other lockers that this locker has been notified of.
    heard: u64,
}

/// A lock owner and the locker that it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Holder {
    locker: u64,
    owner: u64,
}

/// Whether other lockers have released locks since a locker last took one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OtherReleases {
    Some,
    None,
}

/// Why a lock is not granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    Locked,
    OtherLocker,
    Deadlock,
    TooMany,
}

impl FileLocks {
    /// Returns the inodes on which a lock is held.
    pub(crate) fn locked(&self) -> std::collections::HashSet<u64> {
        let table = self.0.lock();
        let held = table.files.iter().filter(|(_, on)| !on.ranges.is_empty());
        held.map(|((ino, _), _)| ino.0).collect()
    }

    pub(super) fn count_of_programs(&self) -> usize {
        let table = self.0.lock();
        let mounts = table.lockers.values().filter(|it| !it.is_internal);
        mounts.map(|it| it.locks).sum()
    }

    pub(super) fn mark_internal(&self, locker: u64) {
        if let Some(state) = self.0.lock().lockers.get_mut(&locker) {
            state.is_internal = true;
        }
    }

    /// Registers a new locker and returns its number.
    pub(super) fn join(&self) -> u64 {
        let mut table = self.0.lock();
        table.last_locker += 1;
        let number = table.last_locker;
        table.lockers.insert(number, LockerState::default());
        number
    }

    /// Releases all locks of a locker and unregisters it.
    pub(super) fn leave(&self, locker: u64) {
        let mut table = self.0.lock();
        let mut gave = false;
        table.files.retain(|_, on| {
            if on.ranges.take_all(|holder| holder.locker == locker) {
                gave = true;
                on.changed.notify_waiters();
            }
            !on.ranges.is_empty()
        });
        table.lockers.remove(&locker);
        if gave {
            table.given_back += 1;
        }
    }

    pub(super) fn take(
        &self,
        locker: u64,
        ino: Ino,
        lock: &FileLock,
    ) -> Result<OtherReleases, Refused> {
        let (file, new) = ((ino, lock.kind), held(locker, lock));
        self.0.lock().take(file, new)
    }

    /// Takes a lock that only the owners of one locker may share.
    pub(super) fn take_within_locker(
        &self,
        locker: u64,
        ino: Ino,
        lock: &FileLock,
    ) -> Result<OtherReleases, Refused> {
        let (file, mut table) = ((ino, lock.kind), self.0.lock());
        let is_taken =
            |on: &FileState| on.ranges.holders(&lock.range).any(|it| it.locker != locker);
        if table.files.get(&file).is_some_and(is_taken) {
            return Err(Refused::OtherLocker);
        }
        table.take(file, held(locker, lock))
    }

    /// Releases a range, and returns whether the owner still has other locks on the file.
    pub(super) fn release(&self, locker: u64, ino: Ino, lock: &FileLock) -> Result<bool, Refused> {
        let (file, lock) = ((ino, lock.kind), held(locker, lock));
        let mut table = self.0.lock();
        // Unlocking the middle of a lock splits it in two.
        if table.is_full(locker) && table.is_within_one(file, &lock) {
            return Err(Refused::TooMany);
        }
        table.remove_range(file, &lock);
        Ok(table.held(file, lock.holder, &(0..u64::MAX)).is_some())
    }

    /// Waits until no lock conflicts with `lock`.
    pub(super) async fn free(&self, locker: u64, ino: Ino, lock: &FileLock) -> Result<(), Refused> {
        let (file, new) = ((ino, lock.kind), held(locker, lock));
        let _no_longer_waits = WaitGuard(self, new.holder);
        loop {
            let changed = self.0.lock().wait(file, &new)?;
            match changed {
                Some(changed) => changed.await,
                None => return Ok(()),
            }
        }
    }

    pub(super) fn conflicting(&self, locker: u64, ino: Ino, lock: &FileLock) -> Option<FileLock> {
        let (kind, new) = (lock.kind, held(locker, lock));
        let table = self.0.lock();
        let found = table.files.get(&(ino, kind))?.ranges.conflicting(&new)?;
        Some(FileLock {
            kind,
            owner: found.holder.owner,
            range: found.range.clone(),
            exclusive: found.exclusive,
            // A process id from another mount could be mistaken for a local process.
            process: match found.holder.locker == locker {
                true => found.process,
                false => 0,
            },
        })
    }
}

impl Table {
    fn take(&mut self, file: File, new: Held<Holder>) -> Result<OtherReleases, Refused> {
        let locker = new.holder.locker;
        if file.1 == FileLockKind::Flock {
            self.give_up_for(file, &new);
        }
        if self.is_full(locker) {
            return Err(Refused::TooMany);
        }
        let on = self.files.entry(file).or_default();
        if on.ranges.conflicting(&new).is_some() {
            return Err(Refused::Locked);
        }
        let shares = !new.exclusive;
        let replaces = self.change(file, locker, |ranges| ranges.put(new));
        if replaces && shares {
            self.notify_release(file, locker);
        }
        Ok(self.news_for(locker))
    }

    fn news_for(&mut self, locker: u64) -> OtherReleases {
        let of_locker = self.lockers.entry(locker).or_default();
        let by_others = self.given_back - of_locker.gave;
        let heard = std::mem::replace(&mut of_locker.heard, by_others);
        match by_others > heard {
            true => OtherReleases::Some,
            false => OtherReleases::None,
        }
    }

    /// Returns a notification to await before retrying, or `None` if no lock conflicts.
    fn wait(&mut self, file: File, new: &Held<Holder>) -> Result<Option<OwnedNotified>, Refused> {
        let on = self.files.get(&file);
        let Some((on, conflicting)) = on.and_then(|on| Some((on, on.ranges.conflicting(new)?)))
        else {
            return Ok(None);
        };
        // The future receives every notification from now on, even before it is first polled.
        let changed = Arc::clone(&on.changed).notified_owned();
        if file.1 == FileLockKind::Fcntl {
            if self.waits_for(conflicting.holder, new.holder) {
                return Err(Refused::Deadlock);
            }
            self.waiting.insert(new.holder, (file, new.clone()));
        }
        Ok(Some(changed))
    }

    fn held(&self, file: File, holder: Holder, range: &Range<u64>) -> Option<&Held<Holder>> {
        self.files.get(&file)?.ranges.held(holder, range)
    }

    fn is_full(&self, locker: u64) -> bool {
        let of_locker = self.lockers.get(&locker);
        of_locker.is_none_or(|of_locker| of_locker.locks >= FILE_LOCKS_MAX)
    }

    fn is_within_one(&self, file: File, lock: &Held<Holder>) -> bool {
        let had = self.held(file, lock.holder, &lock.range);
        had.is_some_and(|had| had.range.start < lock.range.start && lock.range.end < had.range.end)
    }

    /// Releases the holder's lock if it has the other mode, as `flock(2)` does. Otherwise two
    /// holders of a shared lock that both want it exclusively would deadlock.
    fn give_up_for(&mut self, file: File, new: &Held<Holder>) {
        let had = self.held(file, new.holder, &new.range);
        if had.is_some_and(|had| had.exclusive != new.exclusive) {
            self.remove_range(file, new);
        }
    }

    fn remove_range(&mut self, file: File, lock: &Held<Holder>) {
        let Holder { locker, .. } = lock.holder;
        let had = self.change(file, locker, |ranges| ranges.take(lock.holder, &lock.range));
        if had {
            self.notify_release(file, locker);
        }
    }

    /// Changes the locks on a file and updates the locker's lock count.
    fn change(
        &mut self,
        file: File,
        locker: u64,
        change: impl FnOnce(&mut Ranges<Holder>) -> bool,
    ) -> bool {
        let Some(on) = self.files.get_mut(&file) else {
            return false;
        };
        let count = |ranges: &Ranges<Holder>| ranges.count(|holder| holder.locker == locker);
        let before = count(&on.ranges);
        let answer = change(&mut on.ranges);
        let now = count(&on.ranges);
        if let Some(of_locker) = self.lockers.get_mut(&locker) {
            of_locker.locks = of_locker.locks + now - before;
        }
        answer
    }

    /// Records that a locker has released a lock, and wakes the waiters.
    fn notify_release(&mut self, file: File, locker: u64) {
        self.given_back += 1;
        if let Some(of_locker) = self.lockers.get_mut(&locker) {
            of_locker.gave += 1;
        }
        if let Some(on) = self.files.get(&file) {
            on.changed.notify_waiters();
            if on.ranges.is_empty() {
                self.files.remove(&file);
            }
        }
    }

    /// Returns whether `who` is waiting, directly or indirectly, for a lock that `other` holds.
    fn waits_for(&self, who: Holder, other: Holder) -> bool {
        let mut at = who;
        for _ in 0..WAIT_CHAIN_MAX {
            let waits = self.waiting.get(&at);
            let conflicting = waits.and_then(|(file, new)| {
                let on = self.files.get(file)?;
                on.ranges.conflicting(new)
            });
            match conflicting {
                None => return false,
                Some(held) if held.holder == other => return true,
                Some(held) => at = held.holder,
            }
        }
        false
    }
}

/// A guard that removes a holder from the waiters when it is dropped.
struct WaitGuard<'a>(&'a FileLocks, Holder);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.0.lock().waiting.remove(&self.1);
    }
}

fn held(locker: u64, lock: &FileLock) -> Held<Holder> {
    let owner = lock.owner;
    Held {
        holder: Holder { locker, owner },
        range: lock.range.clone(),
        exclusive: lock.exclusive,
        process: lock.process,
    }
}

#[cfg(test)]
mod tests;
