//! The queue of sealed segments of the write-ahead log that are waiting for a checkpoint.

use std::collections::VecDeque;

use parking_lot::{Condvar, Mutex};

use crate::config::LocalConfig;
use crate::error::{Failure, Result};
use crate::segments::Sealed;

#[derive(Debug)]
pub(crate) struct Backlog {
    state: Mutex<State>,
    changed: Condvar,
    resting_max: usize,
    behind_max: usize,
}

#[derive(Debug, Default)]
struct State {
    sealed: VecDeque<Sealed>,
    /// The number of checkpoint attempts that have ended.
    attempts: u64,
    /// The error of the last attempt, if it failed.
    failure: Option<Failure>,
    /// The number of callers that are waiting for the backlog to become empty.
    waiting: usize,
    /// Whether the store is idle, so that checkpoints do not compete with writes.
    idle: bool,
    closed: bool,
}

impl Backlog {
    pub(crate) fn new(sealed: impl IntoIterator<Item = Sealed>, config: &LocalConfig) -> Self {
        let sealed = sealed.into_iter().collect();
        Self {
            state: Mutex::new(State {
                sealed,
                ..State::default()
            }),
            changed: Condvar::new(),
            resting_max: config.segments_resting_max,
            behind_max: config.segments_behind_max,
        }
    }

    pub(crate) fn push(&self, segment: Sealed) {
        self.state.lock().sealed.push_back(segment);
        self.changed.notify_all();
    }

    /// Records whether the store is idle, which allows checkpoints to start.
    pub(crate) fn set_idle(&self, idle: bool) {
        self.state.lock().idle = idle;
        self.changed.notify_all();
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.state.lock().idle
    }

    /// Waits until the backlog is within its limit. Returns the error if a checkpoint fails.
    pub(crate) fn wait_for_room(&self) -> Result<()> {
        self.wait_until_at_most(self.behind_max)
    }

    /// Waits until the backlog is empty.
    pub(crate) fn wait_until_empty(&self) -> Result<()> {
        self.state.lock().waiting += 1;
        let emptied = self.wait_until_at_most(0);
        self.state.lock().waiting -= 1;
        emptied
    }

    fn wait_until_at_most(&self, behind_max: usize) -> Result<()> {
        let mut state = self.state.lock();
        let seen = state.attempts;
        // The cause of an earlier failure may have gone, so trigger a new attempt.
        state.failure = None;
        self.changed.notify_all();
        while state.sealed.len() > behind_max {
            if let Some(failure) = state.failure.as_ref().filter(|_| state.attempts > seen) {
                return Err(failure.clone());
            }
            self.changed.wait(&mut state);
        }
        Ok(())
    }

    /// Waits until a checkpoint is due and no failure is pending, then returns the oldest segment.
    /// Returns `None` once the backlog is closed and there is nothing to attempt.
    pub(crate) fn wait_for_work(&self) -> Option<Sealed> {
        let mut state = self.state.lock();
        loop {
            let due = state.is_due(self.resting_max) && state.failure.is_none();
            if let Some(segment) = state.sealed.front().filter(|_| due) {
                return Some(segment.clone());
            }
            if state.closed {
                return None;
            }
            self.changed.wait(&mut state);
        }
    }

    /// Records the outcome of a checkpoint of the oldest segment.
    pub(crate) fn ended(&self, outcome: Result<()>) {
        let mut state = self.state.lock();
        state.attempts += 1;
        state.failure = outcome.err();
        if state.failure.is_none() {
            state.sealed.pop_front();
        }
        drop(state);
        self.changed.notify_all();
    }

    /// Records that no more segments will be pushed.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_all();
    }

    pub(crate) fn len(&self) -> usize {
        self.state.lock().sealed.len()
    }
}

impl State {
    fn is_due(&self, resting_max: usize) -> bool {
        self.sealed.len() > resting_max || self.idle || self.closed || self.waiting > 0
    }
}
