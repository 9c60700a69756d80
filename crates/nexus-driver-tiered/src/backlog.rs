//! Blobs that are nearby only and wait for their pack.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use nexus_kernel::{ObjectKey, Timestamp};
use nexus_store_api::Progress;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::config::TieredConfig;
use crate::nearby::has_name;

/// All blobs of a pack go into the index in one transaction.
const PACK_BLOBS_MAX: usize = 20_000;

/// One content of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    /// A later content of the key has a larger number.
    pub(crate) number: u64,
    pub(crate) size: u64,
    pub(crate) modified: Timestamp,
}

#[derive(Default)]
pub(crate) struct Backlog {
    state: Mutex<State>,
    /// The next pack may be due earlier than it was.
    queued: Notify,
    /// Something waits no more.
    gone: Notify,
    /// A turn has ended, or blobs are in the index.
    freed: Notify,
    /// When an upload last moved bytes.
    pub(crate) progress: Progress,
}

/// The right to change a key, until it is dropped.
pub(crate) struct Turn {
    backlog: Arc<Backlog>,
    key: ObjectKey,
}

/// What somebody who has the turn of a key does to it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Put,
    /// Nothing of the key goes into the index meanwhile.
    Delete,
}

/// Blobs on their way into the index, until it is dropped. Nobody deletes them meanwhile: the index would
/// have them again.
pub(crate) struct Settling<'a> {
    backlog: &'a Backlog,
    pub(crate) blobs: Vec<(ObjectKey, Stored)>,
}

#[derive(Default)]
struct State {
    blobs: BTreeMap<ObjectKey, Waiting>,
    /// In the order in which they came; some may be gone or replaced.
    queue: VecDeque<(ObjectKey, Stored)>,
    queued_bytes: u64,
    /// With so many bytes in the queue the next pack goes at once.
    enough_bytes: u64,
    /// When the first one came since the queue was empty, and the last.
    came: Option<(Instant, Instant)>,
    /// Somebody waits for what is in the queue.
    hurry: bool,
    bytes: u64,
    /// Keys that wait and leave no room for a name nearby.
    nameless: HashSet<ObjectKey>,
    /// Keys that somebody changes.
    taken: HashMap<ObjectKey, Change>,
    /// Keys that are on their way into the index.
    settling: HashSet<ObjectKey>,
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

    /// How many blobs wait, and their bytes.
    pub(crate) fn size(&self) -> (usize, u64) {
        let state = self.state.lock();
        (state.blobs.len(), state.bytes)
    }

    /// Up to `limit` blobs in the order of their keys.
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

    /// Lets a blob wait; answers the one that did in its place.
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
        // Who waited for it finds that it is gone.
        self.state.lock().remove(key);
        self.gone.notify_waiters();
    }

    /// Tells when the far store has what this key has by then, and ends without a word if that was
    /// deleted; none if it doesn't wait.
    pub(crate) fn ask(&self, key: &ObjectKey) -> Option<oneshot::Receiver<()>> {
        let mut state = self.state.lock();
        let asked = state.blobs.get_mut(key)?.ask();
        state.hurry = true;
        drop(state);
        self.queued.notify_waiters();
        Some(asked)
    }

    /// The same of all keys.
    pub(crate) fn ask_all(&self) -> Vec<oneshot::Receiver<()>> {
        let mut state = self.state.lock();
        let asked: Vec<_> = state.blobs.values_mut().map(Waiting::ask).collect();
        state.hurry |= !asked.is_empty();
        drop(state);
        self.queued.notify_waiters();
        asked
    }

    /// The same of those that no later start would find nearby.
    pub(crate) fn ask_nameless(&self) -> Vec<oneshot::Receiver<()>> {
        let nameless: Vec<_> = self.state.lock().nameless.iter().cloned().collect();
        nameless.iter().filter_map(|key| self.ask(key)).collect()
    }

    /// Waits until there is room for more; says whether there is.
    pub(crate) async fn has_room(&self, config: &TieredConfig) -> bool {
        let enough = |state: &mut State| (state.bytes < config.waiting_bytes_max).then_some(());
        let room = self.until(&self.gone, enough);
        self.progress.timeout(config.patience, room).await.is_some()
    }

    /// Waits until nobody else changes this key.
    pub(crate) async fn turn(self: &Arc<Self>, key: &ObjectKey) -> Turn {
        let free = |state: &mut State| state.begin(key, Change::Put).then_some(());
        self.until(&self.freed, free).await;
        self.turn_of(key)
    }

    /// The same without waiting.
    pub(crate) fn turn_at_once(self: &Arc<Self>, key: &ObjectKey) -> Option<Turn> {
        let free = self.state.lock().begin(key, Change::Put);
        free.then(|| self.turn_of(key))
    }

    /// Waits also until nothing of this key is on its way into the index.
    pub(crate) async fn turn_to_delete(self: &Arc<Self>, key: &ObjectKey) -> Turn {
        let free = |state: &mut State| {
            let idle = !state.settling.contains(key);
            (idle && state.begin(key, Change::Delete)).then_some(())
        };
        self.until(&self.freed, free).await;
        self.turn_of(key)
    }

    fn turn_of(self: &Arc<Self>, key: &ObjectKey) -> Turn {
        Turn {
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

    /// What goes into the next pack, once that is worth it.
    pub(crate) async fn next(&self, config: &TieredConfig) -> Vec<(ObjectKey, Stored)> {
        loop {
            let due = |state: &mut State| state.came.map(|came| config.due(came));
            let due_at = self.until(&self.queued, due).await;
            let enough = |state: &mut State| state.has_enough().then_some(());
            let enough = self.until(&self.queued, enough);
            let has_enough = tokio::time::timeout_at(due_at, enough).await.is_ok();
            let mut state = self.state.lock();
            if !has_enough && due(&mut state).is_some_and(|due| due > due_at) {
                // More came meanwhile.
                continue;
            }
            let blobs = state.take(config.pack_bytes);
            if !blobs.is_empty() {
                return blobs;
            }
        }
    }

    /// Those of the blobs that still wait go into the index, but for what somebody is deleting.
    pub(crate) fn begin_to_settle(&self, blobs: &[(ObjectKey, Stored)]) -> Settling<'_> {
        let mut state = self.state.lock();
        let mut settling = Vec::new();
        for (key, stored) in blobs {
            let is_deleted = state.taken.get(key) == Some(&Change::Delete);
            if !is_deleted && state.waits(key, stored.number) {
                state.settling.insert(key.clone());
                settling.push((key.clone(), *stored));
            }
        }
        Settling {
            backlog: self,
            blobs: settling,
        }
    }

    pub(crate) fn still_waits(&self, key: &ObjectKey, number: u64) -> bool {
        self.state.lock().waits(key, number)
    }

    /// Notes that blobs are in the index; answers those that waited until then.
    pub(crate) fn settle(&self, blobs: &[(ObjectKey, Stored)]) -> Vec<(ObjectKey, Stored)> {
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

impl Drop for Turn {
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

impl Drop for Settling<'_> {
    fn drop(&mut self) {
        let mut state = self.backlog.state.lock();
        for (key, _) in &self.blobs {
            state.settling.remove(key);
        }
        drop(state);
        self.backlog.freed.notify_waiters();
    }
}

impl Waiting {
    fn ask(&mut self) -> oneshot::Receiver<()> {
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

    /// Says whether nobody else changes it.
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

    /// After a delete that failed, an upload may have left the key out.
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
        // An earlier content counts as stored only once a later one is.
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
