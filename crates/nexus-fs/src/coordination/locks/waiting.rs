//! The in-memory queues of the tasks in this process that wait for locks.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The waiters in this process, by lock and in queue order. Only the first waiter of a lock needs
/// to be woken. The committing task can wake it directly because, as the caches also assume, only
/// one process serves a metastore.
#[derive(Default)]
pub(crate) struct Waiting(Mutex<HashMap<Bytes, BTreeMap<u64, Arc<Notify>>>>);

impl Waiting {
    /// Wakes the first waiter of a lock.
    pub(super) fn wake_first(&self, lock: &Bytes) {
        if let Some(first) = self.0.lock().get(lock).and_then(BTreeMap::first_key_value) {
            first.1.notify_one();
        }
    }

    pub(super) fn is_first(&self, lock: &Bytes, place: u64) -> bool {
        let rooms = self.0.lock();
        let first = rooms.get(lock).and_then(BTreeMap::first_key_value);
        first.is_none_or(|(first, _)| *first >= place)
    }

    pub(super) fn join(&self, lock: &Bytes, place: u64) -> Arc<Notify> {
        let bell = Arc::new(Notify::new());
        let mut rooms = self.0.lock();
        let room = rooms.entry(lock.clone()).or_default();
        room.insert(place, Arc::clone(&bell));
        bell
    }

    pub(super) fn leave(&self, lock: &Bytes, place: u64) {
        let mut rooms = self.0.lock();
        let Some(room) = rooms.get_mut(lock) else {
            return;
        };
        room.remove(&place);
        if room.is_empty() {
            rooms.remove(lock);
        }
    }
}
