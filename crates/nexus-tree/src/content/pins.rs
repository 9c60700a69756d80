//! Protects content from garbage collection while a writer or a reader needs it.
//!
//! A blob looks unused from the moment a writer stores or finds it until the commit that references
//! it. A writer therefore holds a shared lock on the blob's hash, from before the lookup until after
//! the commit. The collector tries to take that lock exclusively, without waiting, and skips the
//! blob if that fails.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

use crate::etag::Etag;

#[derive(Default)]
pub struct Pins {
    locks: Mutex<InUse<RwLock<()>>>,
    readers: Mutex<InUse<()>>,
    /// Has one more reference for each pin on all contents.
    all: Arc<()>,
    /// Notified when a writer gives up its pins without a commit.
    pub(super) abandoned: Arc<Notify>,
}

/// A value for each content, which exists while somebody refers to it.
#[derive(Default)]
struct InUse<T> {
    values: HashMap<Etag, Weak<T>>,
    /// The length at which the entries of dropped values are removed.
    purge_at: usize,
}

impl<T: Default> InUse<T> {
    fn share(&mut self, etag: &Etag) -> Arc<T> {
        if self.values.len() >= self.purge_at {
            self.values.retain(|_, value| value.strong_count() > 0);
            self.purge_at = 2 * self.values.len() + 32;
            self.values.shrink_to(self.purge_at);
        }
        let entry = self.values.entry(*etag).or_default();
        let value = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&value);
        value
    }

    fn contains(&self, etag: &Etag) -> bool {
        self.values
            .get(etag)
            .is_some_and(|it| it.strong_count() > 0)
    }
}

/// The locks that a writer holds. They are released on drop.
#[derive(Default)]
pub struct Pinned {
    locks: Vec<OwnedRwLockReadGuard<()>>,
    all: Option<Arc<()>>,
    abandoned: Option<Arc<Notify>>,
    is_committed: AtomicBool,
}

impl Pinned {
    pub(crate) fn committed(&self) {
        self.is_committed.store(true, Ordering::Relaxed);
    }

    /// Takes over the pins of `other`.
    pub(super) fn with(mut self, mut other: Self) -> Self {
        self.locks.append(&mut other.locks);
        self.all = other.all.take().or(self.all.take());
        self.abandoned = other.abandoned.take().or(self.abandoned.take());
        self
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        if let (Some(abandoned), false) = (&self.abandoned, *self.is_committed.get_mut()) {
            abandoned.notify_one();
        }
    }
}

#[nexus_macros::declare_send]
impl Pins {
    /// Adds `etag` to `held`. It waits only while the collector is deleting that content.
    pub async fn pin(&self, held: &mut Pinned, etag: &Etag) {
        let lock = self.locks.lock().share(etag);
        held.locks.push(lock.read_owned().await);
        held.abandoned
            .get_or_insert_with(|| Arc::clone(&self.abandoned));
    }

    /// Pins every content, and waits for the deletions that have begun.
    pub async fn pin_all(&self) -> Pinned {
        let mut held = Pinned::default();
        held.all = Some(Arc::clone(&self.all));
        let locks = Vec::from_iter(self.locks.lock().values.values().filter_map(Weak::upgrade));
        for lock in locks {
            drop(lock.read().await);
        }
        held
    }

    /// Tries to lock this content exclusively. Returns `None` if it is pinned.
    pub fn lock(&self, etag: &Etag) -> Option<OwnedRwLockWriteGuard<()>> {
        // The map stays locked, so that `pin_all` either prevents this lock or waits for it.
        let mut locks = self.locks.lock();
        if Arc::strong_count(&self.all) > 1 {
            return None;
        }
        locks.share(etag).try_write_owned().ok()
    }

    /// Returns whether this content is pinned or locked at the moment.
    pub fn is_taken(&self, etag: &Etag) -> bool {
        Arc::strong_count(&self.all) > 1 || self.locks.lock().contains(etag)
    }

    /// Marks a manifest or delta as being read until the result is dropped. Background work spares
    /// such a content. An erasure does not, so a stalled reader cannot prevent one.
    pub(super) fn read(&self, etag: &Etag) -> Arc<()> {
        self.readers.lock().share(etag)
    }

    /// Returns whether a stream is reading this manifest or delta.
    pub fn is_read(&self, etag: &Etag) -> bool {
        self.readers.lock().contains(etag)
    }
}
