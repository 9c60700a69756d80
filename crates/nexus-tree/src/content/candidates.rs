//! Remembers the contents that may have become garbage, so that a collection need not scan the zone.
//!
//! A content becomes a candidate when it is stored, and when its reference count is lowered. It is
//! named by the row key of that count.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{KeyRange, Op};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Further candidates are forgotten, and only a scan finds them.
const CANDIDATES_MAX: usize = 100_000;
/// The collector is woken whenever this many candidates have been added.
const WAKE_EVERY: u64 = 8_192;

pub struct Candidates {
    state: Mutex<State>,
    /// Notified when the collector should not wait for its next round.
    pub wake: Arc<Notify>,
}

#[derive(Default)]
struct State {
    is_on: bool,
    /// The candidates, each with the value of `additions` when it was last added.
    keys: BTreeMap<Bytes, u64>,
    additions: u64,
    has_overflowed: bool,
}

/// A guard that adds candidates when it is dropped.
pub struct Lowered<'a>(&'a Candidates, Vec<Bytes>);

impl Drop for Lowered<'_> {
    fn drop(&mut self) {
        self.1.drain(..).for_each(|key| self.0.add(key));
    }
}

impl Candidates {
    pub(super) fn new(wake: Arc<Notify>) -> Self {
        let state = Mutex::default();
        Self { state, wake }
    }

    /// Starts remembering candidates.
    pub fn turn_on(&self) {
        self.state.lock().is_on = true;
    }

    pub fn add(&self, key: Bytes) {
        let state = &mut *self.state.lock();
        if !state.is_on {
            return;
        }
        if state.keys.len() >= CANDIDATES_MAX && !state.keys.contains_key(&key) {
            state.has_overflowed = true;
            return;
        }
        state.additions += 1;
        state.keys.insert(key, state.additions);
        if state.additions.is_multiple_of(WAKE_EVERY) {
            self.wake.notify_one();
        }
    }

    /// Returns a guard for the contents whose counts `ops` lower or create as zero. Hold it until
    /// the commit has ended, because the collector dismisses a candidate that is still referenced.
    pub fn lowered_by(&self, ops: &[Op]) -> Lowered<'_> {
        let keys = ops.iter().filter_map(|op| match op {
            Op::Add(key, ..=0) => Some(key.clone()),
            _ => None,
        });
        Lowered(self, keys.collect())
    }

    /// Returns the first `limit` candidates in a range.
    pub fn first(&self, range: &KeyRange, limit: usize) -> Vec<Bytes> {
        let state = self.state.lock();
        let keys = state.keys.range::<Bytes, _>(&range.start..&range.end);
        keys.take(limit).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the mark to pass to [`dismiss`](Self::dismiss). Take it before reading the counts.
    pub fn mark(&self) -> u64 {
        self.state.lock().additions
    }

    /// Forgets a candidate, unless it was added again after `mark`.
    pub fn dismiss(&self, key: &Bytes, mark: u64) {
        let keys = &mut self.state.lock().keys;
        if keys.get(key).is_some_and(|added| *added <= mark) {
            keys.remove(key);
        }
    }

    /// Returns whether candidates were forgotten since the last call.
    pub fn take_overflow(&self) -> bool {
        std::mem::take(&mut self.state.lock().has_overflowed)
    }

    pub fn is_empty(&self) -> bool {
        let state = self.state.lock();
        state.keys.is_empty() && !state.has_overflowed
    }
}
