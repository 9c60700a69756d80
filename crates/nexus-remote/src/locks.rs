//! The client side of `flock` and `fcntl` locks, which the node holds for all mounts under a lease.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use nexus_client::{FileLock, FileLockKind, Inodes};
use nexus_kernel::{Error, Kind, Result, Revision};
use parking_lot::Mutex;

use crate::file::OpenFile;
use crate::open_files::OpenFiles;

/// How often the lease is renewed. The node expires it after 30 seconds.
const RENEW_EVERY: Duration = Duration::from_secs(8);
/// The longest wait within one call, so that a lost node is noticed.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The locks of the programs that use one mount.
pub(crate) struct Locks {
    inodes: Inodes,
    open: Arc<OpenFiles>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The node's id for this mount's locks, or `None` once the lease has expired.
    locker: Option<u64>,
    /// The owners that may hold locks, by inode.
    held: HashMap<u64, HashSet<Owner>>,
    /// The owners whose locks have expired and that have not been notified yet.
    lost: HashSet<(u64, Owner)>,
}

type Owner = (FileLockKind, u64);

impl Locks {
    /// Starts the lease. Returns `None` if the node does not support locks across mounts.
    pub(crate) async fn start(inodes: Inodes, open: Arc<OpenFiles>) -> Result<Option<Arc<Self>>> {
        let locker = match inodes.open_locker().await {
            Err(error) if error.kind() == Kind::Unsupported => {
                tracing::warn!(
                    "the node is too old to share locks across mounts; locks apply only \
                     within this mount"
                );
                return Ok(None);
            }
            locker => locker?,
        };
        let state = State {
            locker: Some(locker),
            ..State::default()
        };
        let locks = Arc::new(Self {
            inodes,
            open,
            state: Mutex::new(state),
        });
        tokio::spawn(renew(Arc::downgrade(&locks)));
        Ok(Some(locks))
    }

    async fn locker(&self) -> Result<u64> {
        if let Some(locker) = self.state.lock().locker {
            return Ok(locker);
        }
        let new = self.inodes.open_locker().await?;
        Ok(*self.state.lock().locker.get_or_insert(new))
    }

    /// Returns the locker id, unless the lease is known to have expired.
    pub(crate) fn current(&self) -> Option<u64> {
        self.state.lock().locker
    }

    /// Renews the lease, or replaces it if it has expired. Returns the locker id that is valid.
    pub(crate) async fn keep_alive(&self) -> Result<u64> {
        let locker = self.locker().await?;
        if self.inodes.keep_locker_alive(locker).await? {
            return Ok(locker);
        }
        self.ended(locker);
        self.locker().await
    }

    /// Returns the locker id that fences writes to a locked file. The node refuses such a write
    /// once the lease has expired.
    pub(crate) fn fence_for(&self, ino: u64) -> Option<u64> {
        let state = self.state.lock();
        state.locker.filter(|_| state.held.contains_key(&ino))
    }

    /// Handles an expired lease. Other clients may have taken the locks since, so unflushed writes
    /// to the locked files are discarded.
    pub(crate) fn ended(&self, locker: u64) {
        let mut state = self.state.lock();
        if state.locker != Some(locker) {
            return;
        }
        state.locker = None;
        for (ino, owners) in std::mem::take(&mut state.held) {
            tracing::error!(
                ino,
                "the locks on a file expired because the node restarted or was \
                 unreachable for too long"
            );
            state
                .lost
                .extend(owners.into_iter().map(|owner| (ino, owner)));
            if let Some(writer) = self.open.writer(ino) {
                writer.discard_writes();
            }
        }
    }

    pub(crate) async fn lock(&self, file: &OpenFile, lock: &FileLock) -> Result<Revision> {
        let (ino, owner) = (file.ino(), (lock.kind, lock.owner));
        loop {
            if self.state.lock().lost.contains(&(ino, owner)) {
                return Err(lost(ino));
            }
            let locker = self.locker().await?;
            let ask = |handle| self.inodes.lock_file(handle, locker, lock);
            let news = match file.ask(ask).await {
                Err(error) if ended(&error).is_some() => {
                    self.ended(locker);
                    continue;
                }
                news => news?,
            };
            let mut state = self.state.lock();
            if state.locker == Some(locker) {
                state.held.entry(ino).or_default().insert(owner);
                return Ok(news);
            }
        }
    }

    /// Releases a lock, and returns whether the owner still has other locks on the file.
    pub(crate) async fn unlock(&self, file: &OpenFile, lock: &FileLock) -> Result<bool> {
        let (ino, owner) = (file.ino(), (lock.kind, lock.owner));
        let locker = {
            let mut state = self.state.lock();
            if state.lost.remove(&(ino, owner)) {
                return Err(lost(ino));
            }
            match state.locker {
                Some(locker) => locker,
                None => return Ok(false),
            }
        };
        let ask = |handle| self.inodes.unlock_file(handle, locker, lock);
        let holds = match file.ask(ask).await {
            Err(error) if ended(&error).is_some() => {
                self.ended(locker);
                self.state.lock().lost.remove(&(ino, owner));
                return Err(lost(ino));
            }
            holds => holds?,
        };
        if !holds {
            self.forget(ino, owner);
        }
        Ok(holds)
    }

    fn forget(&self, ino: u64, owner: Owner) {
        let mut state = self.state.lock();
        if let Some(owners) = state.held.get_mut(&ino) {
            owners.remove(&owner);
            if owners.is_empty() {
                state.held.remove(&ino);
            }
        }
    }

    /// Waits up to `wait` for a conflicting lock to be released, and returns the lock if it is
    /// still held.
    pub(crate) async fn in_the_way(
        &self,
        file: &OpenFile,
        lock: &FileLock,
        wait: Duration,
    ) -> Result<Option<FileLock>> {
        let wait = wait.min(WAIT_MAX).min(file.patience() / 2);
        loop {
            let locker = self.locker().await?;
            let ask = |handle| self.inodes.lock_in_the_way(handle, locker, lock, wait);
            match file.ask(ask).await {
                Err(error) if ended(&error).is_some() => self.ended(locker),
                found => return found,
            }
        }
    }
}

/// Renews or replaces the lease until the locks are dropped. The node knows its mounts by their leases.
async fn renew(locks: Weak<Locks>) {
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        let Some(locks) = locks.upgrade() else { return };
        match tokio::time::timeout(RENEW_EVERY, locks.keep_alive()).await {
            Ok(Ok(_)) => {}
            failed => tracing::debug!(?failed, "cannot renew the lease on file locks"),
        }
    }
}

/// Returns the id of the expired locker, if the error reports one.
pub(crate) fn ended(error: &Error) -> Option<u64> {
    let locker = error.fact("locker")?.parse().ok()?;
    (error.kind() == Kind::NotFound).then_some(locker)
}

/// Returns the error for the owner of an expired lock.
pub(crate) fn lost(ino: u64) -> Error {
    let error = Error::corrupt(
        "the lock expired because the node restarted or was unreachable for too long; the \
         file may have changed, so reopen it",
    );
    error.with("ino", ino)
}
