//! The upload backlog: the blobs that are only in the local cache and are waiting to be uploaded in
//! a pack. This module also holds the per-key locks.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use nexus_kernel::{ObjectKey, Timestamp};
use nexus_store_api::Progress;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::config::TieredConfig;
use crate::local_cache::has_name;

/// The maximum number of blobs in a pack. All of them are added to the index in one transaction.
const PACK_BLOBS_MAX: usize = 20_000;

/// One content of a key: its sequence number, size and modification time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    /// The sequence number. A later content of the same key has a higher number.
    pub(crate) number: u64,
    pub(crate) size: u64,
    pub(crate) modified: Timestamp,
}

#[derive(Default)]
pub(crate) struct Backlog {
    state: Mutex<State>,
    /// Notified when the next pack may be due earlier than before.
    queued: Notify,
    /// Notified when a blob leaves the backlog.
    gone: Notify,
    /// Notified when a key's lock is released, or when blobs have been added to the index.
    freed: Notify,
    /// The time at which an upload last transferred bytes.
    pub(crate) progress: Progress,
}

/// An exclusive lock on a key, which is released on drop.
pub(crate) struct KeyLock {
    backlog: Arc<Backlog>,
    key: ObjectKey,
}

/// The change that the holder of a key's lock is making.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Put,
    /// While a key is being deleted, none of its contents is added to the index.
    Delete,
}

/// A guard for blobs that are being added to the index. Deletes of these keys wait until it is
/// dropped, because the index would otherwise restore the deleted blobs.
pub(crate) struct IndexingGuard<'a> {
    backlog: &'a Backlog,
    pub(crate) blobs: Vec<(ObjectKey, Stored)>,
}

#[derive(Default)]
struct State {
    blobs: BTreeMap<ObjectKey, Waiting>,
    /// The blobs to upload, in order of arrival. Some may since have been deleted or replaced.
    queue: VecDeque<(ObjectKey, Stored)>,
    queued_bytes: u64,
    /// The number of queued bytes at which the next pack is uploaded immediately.
    enough_bytes: u64,
    /// The times of the first and the last arrival since the queue was last empty.
    came: Option<(Instant, Instant)>,
    /// Whether a caller is waiting for a queued blob to be uploaded.
    hurry: bool,
    bytes: u64,
    /// The keys in the backlog that are too long to be part of a name in the local cache.
    nameless: HashSet<ObjectKey>,
    /// The keys that are locked.
    taken: HashMap<ObjectKey, Change>,
    /// The keys that are being added to the index.
    indexing: HashSet<ObjectKey>,
}

struct Waiting {
    stored: Stored,
    told: Vec<oneshot::Sender<()>>,
}

impl Backlog {
    pub(crate) fn new(enough_bytes: u64) -> Self {
        Self {
            state: Mutex::new(State {
                enough_bytes,
                ..State::default()
            }),
            ..Self::default()
        }
    }

    pub(crate) fn find(&self, key: &ObjectKey) -> Option<Stored> {
        let state = self.state.lock();
        state.blobs.get(key).map(|waiting| waiting.stored)
    }

    /// Returns the number and total size of the blobs in the backlog.
    pub(crate) fn size(&self) -> (usize, u64) {
        let state = self.state.lock();
        (state.blobs.len(), state.bytes)
    }

    /// Returns up to `limit` blobs, in key order.
    pub(crate) fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<(ObjectKey, Stored)> {
        let state = self.state.lock();
        let start = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };
        let blobs = state.blobs.range::<str, _>((start, Bound::Unbounded));
        let blobs = blobs.take_while(|(key, _)| key.as_str().starts_with(prefix));
        let blobs = blobs.map(|(key, waiting)| (key.clone(), waiting.stored));
        blobs.take(limit).collect()
    }

    /// Adds a blob to the backlog, and returns the pending content of the same key that it
    /// replaces.
    pub(crate) fn add(&self, key: &ObjectKey, stored: Stored) -> Option<Stored> {
        let mut state = self.state.lock();
        let is_first = state.came.is_none();
        let replaced = state.add(key.clone(), stored);
        let is_due = is_first || state.has_enough();
        drop(state);
        if is_due {
            self.queued.notify_waiters();
        }
        replaced
    }

    pub(crate) fn remove(&self, key: &ObjectKey) {
        // Dropping the senders notifies the waiters that the blob was deleted.
        self.state.lock().remove(key);
        self.gone.notify_waiters();
    }

    /// Requests an immediate upload of a key. The receiver completes when the remote store has the
    /// key's latest content, and is closed if the key is deleted first. Returns `None` if the key
    /// is not in the backlog.
    pub(crate) fn request_upload(&self, key: &ObjectKey) -> Option<oneshot::Receiver<()>> {
        let mut state = self.state.lock();
        let asked = state.blobs.get_mut(key)?.request_upload();
        state.hurry = true;
        drop(state);
        self.queued.notify_waiters();
        Some(asked)
    }

    /// Requests an immediate upload of all keys in the backlog.
    pub(crate) fn request_all_uploads(&self) -> Vec<oneshot::Receiver<()>> {
        let mut state = self.state.lock();
        let asked: Vec<_> = state
            .blobs
            .values_mut()
            .map(Waiting::request_upload)
            .collect();
        state.hurry |= !asked.is_empty();
        drop(state);
        self.queued.notify_waiters();
        asked
    }

    /// Requests an immediate upload of the keys that could not be recovered from the local cache
    /// after a restart.
    pub(crate) fn request_nameless_uploads(&self) -> Vec<oneshot::Receiver<()>> {
        let nameless: Vec<_> = self.state.lock().nameless.iter().cloned().collect();
        nameless
            .iter()
            .filter_map(|key| self.request_upload(key))
            .collect()
    }

    /// Waits until the backlog is below its size limit. Returns false on timeout.
    pub(crate) async fn has_room(&self, config: &TieredConfig) -> bool {
        let enough = |state: &mut State| (state.bytes < config.waiting_bytes_max).then_some(());
        let room = self.until(&self.gone, enough);
        self.progress.timeout(config.patience, room).await.is_some()
    }

    /// Waits for the lock on a key.
    pub(crate) async fn lock_key(self: &Arc<Self>, key: &ObjectKey) -> KeyLock {
        let free = |state: &mut State| state.begin(key, Change::Put).then_some(());
        self.until(&self.freed, free).await;
        self.guard_for(key)
    }

    /// Takes the lock on a key if it is free.
    pub(crate) fn try_lock_key(self: &Arc<Self>, key: &ObjectKey) -> Option<KeyLock> {
        let free = self.state.lock().begin(key, Change::Put);
        free.then(|| self.guard_for(key))
    }

    /// Waits for the lock on a key, and also until the key is not being added to the index.
    pub(crate) async fn lock_key_for_delete(self: &Arc<Self>, key: &ObjectKey) -> KeyLock {
        let free = |state: &mut State| {
            let idle = !state.indexing.contains(key);
            (idle && state.begin(key, Change::Delete)).then_some(())
        };
        self.until(&self.freed, free).await;
        self.guard_for(key)
    }

    fn guard_for(self: &Arc<Self>, key: &ObjectKey) -> KeyLock {
        KeyLock {
            backlog: Arc::clone(self),
            key: key.clone(),
        }
    }

    async fn until<T>(
        &self,
        changed: &Notify,
        mut ready: impl FnMut(&mut State) -> Option<T>,
    ) -> T {
        if let Some(answer) = ready(&mut self.state.lock()) {
            return answer;
        }
        loop {
            let changed = changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if let Some(answer) = ready(&mut self.state.lock()) {
                return answer;
            }
            changed.await;
        }
    }

    /// Waits until a pack is due, and returns the blobs for it.
    pub(crate) async fn next(&self, config: &TieredConfig) -> Vec<(ObjectKey, Stored)> {
        loop {
            let due = |state: &mut State| state.came.map(|came| config.due(came));
            let due_at = self.until(&self.queued, due).await;
            let enough = |state: &mut State| state.has_enough().then_some(());
            let enough = self.until(&self.queued, enough);
            let has_enough = tokio::time::timeout_at(due_at, enough).await.is_ok();
            let mut state = self.state.lock();
            if !has_enough && due(&mut state).is_some_and(|due| due > due_at) {
                // More blobs have arrived, which postponed the deadline.
                continue;
            }
            let blobs = state.take(config.pack_bytes);
            if !blobs.is_empty() {
                return blobs;
            }
        }
    }

    /// Marks blobs as being added to the index. Skips those that have left the backlog or are being
    /// deleted.
    pub(crate) fn begin_indexing(&self, blobs: &[(ObjectKey, Stored)]) -> IndexingGuard<'_> {
        let mut state = self.state.lock();
        let mut indexing = Vec::new();
        for (key, stored) in blobs {
            let is_deleted = state.taken.get(key) == Some(&Change::Delete);
            if !is_deleted && state.waits(key, stored.number) {
                state.indexing.insert(key.clone());
                indexing.push((key.clone(), *stored));
            }
        }
        IndexingGuard {
            backlog: self,
            blobs: indexing,
        }
    }

    pub(crate) fn still_waits(&self, key: &ObjectKey, number: u64) -> bool {
        self.state.lock().waits(key, number)
    }

    /// Records that blobs are in the index, and returns those that were still in the backlog.
    pub(crate) fn mark_indexed(&self, blobs: &[(ObjectKey, Stored)]) -> Vec<(ObjectKey, Stored)> {
        let mut state = self.state.lock();
        let mut settled = Vec::new();
        for (key, stored) in blobs {
            if state.waits(key, stored.number) {
                for tell in state.remove(key).into_iter().flat_map(|waited| waited.told) {
                    _ = tell.send(());
                }
                settled.push((key.clone(), *stored));
            }
        }
        drop(state);
        self.gone.notify_waiters();
        settled
    }
}

impl Drop for KeyLock {
    fn drop(&mut self) {
        let mut state = self.backlog.state.lock();
        if state.taken.remove(&self.key) == Some(Change::Delete) {
            state.queue_again(&self.key);
            self.backlog.queued.notify_waiters();
        }
        drop(state);
        self.backlog.freed.notify_waiters();
    }
}

impl Drop for IndexingGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.backlog.state.lock();
        for (key, _) in &self.blobs {
            state.indexing.remove(key);
        }
        drop(state);
        self.backlog.freed.notify_waiters();
    }
}

impl Waiting {
    fn request_upload(&mut self) -> oneshot::Receiver<()> {
        let (tell, told) = oneshot::channel();
        self.told.push(tell);
        told
    }
}

impl State {
    fn has_enough(&self) -> bool {
        self.hurry || self.queued_bytes >= self.enough_bytes
    }

    fn waits(&self, key: &ObjectKey, number: u64) -> bool {
        let waiting = self.blobs.get(key);
        waiting.is_some_and(|waiting| waiting.stored.number == number)
    }

    /// Locks a key if it is free, and returns whether it was.
    fn begin(&mut self, key: &ObjectKey, change: Change) -> bool {
        let is_free = !self.taken.contains_key(key);
        if is_free {
            self.taken.insert(key.clone(), change);
        }
        is_free
    }

    fn enqueue(&mut self, key: ObjectKey, stored: Stored) {
        self.queued_bytes += stored.size;
        let now = Instant::now();
        self.came = Some((self.came.map_or(now, |(first, _)| first), now));
        self.queue.push_back((key, stored));
    }

    /// Queues a key again after a failed delete, during which an upload may have skipped it.
    fn queue_again(&mut self, key: &ObjectKey) {
        if let Some(waiting) = self.blobs.get(key)
            && !self.queue.iter().any(|(queued, _)| queued == key)
        {
            self.enqueue(key.clone(), waiting.stored);
        }
    }

    fn add(&mut self, key: ObjectKey, stored: Stored) -> Option<Stored> {
        let replaced = self.remove(&key);
        self.bytes += stored.size;
        self.enqueue(key.clone(), stored);
        let earlier = replaced.as_ref().map(|replaced| replaced.stored);
        // The waiters for a replaced content now wait for the upload of the new content.
        let told = replaced.map_or_else(Vec::new, |replaced| replaced.told);
        self.hurry |= !told.is_empty();
        if !has_name(&key) {
            self.nameless.insert(key.clone());
        }
        self.blobs.insert(key, Waiting { stored, told });
        earlier
    }

    fn remove(&mut self, key: &ObjectKey) -> Option<Waiting> {
        let waiting = self.blobs.remove(key)?;
        self.bytes -= waiting.stored.size;
        self.nameless.remove(key);
        Some(waiting)
    }

    fn take(&mut self, bytes_max: u64) -> Vec<(ObjectKey, Stored)> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while let Some((key, stored)) = self.queue.pop_front() {
            let full = bytes + stored.size > bytes_max || taken.len() >= PACK_BLOBS_MAX;
            if !taken.is_empty() && full {
                self.queue.push_front((key, stored));
                break;
            }
            self.queued_bytes -= stored.size;
            if self.waits(&key, stored.number) {
                bytes += stored.size;
                taken.push((key, stored));
            }
        }
        if self.queue.is_empty() {
            (self.came, self.hurry) = (None, false);
        }
        taken
    }
}
