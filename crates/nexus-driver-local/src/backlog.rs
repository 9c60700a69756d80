//! The queue of sealed segments of the write-ahead log that are waiting for a checkpoint.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use nexus_resources::disk::{Claim, Ledger};
use nexus_resources::worker::Worker;
use parking_lot::{Condvar, Mutex};

use crate::config::LocalConfig;
use crate::error::{Failure, Result};
use crate::segments::Sealed;

#[derive(Debug)]
pub(crate) struct Backlog {
    state: Mutex<State>,
    /// The thread that runs checkpoints.
    pub(crate) worker: Worker,
    /// Signals the end of a checkpoint.
    changed: Condvar,
    resting_max: usize,
    behind_max: usize,
}

#[derive(Debug, Default)]
struct State {
    sealed: VecDeque<Sealed>,
    /// The length of the segment that will be sealed next.
    active_bytes: u64,
    /// The space for the checkpoint of the longest segment. Deletions free nothing until the segments
    /// before them are checkpointed, so new contents must not take this space.
    claim: Claim,
    /// The number of checkpoint attempts that have ended.
    attempts: u64,
    /// The error of the last attempt, if it failed.
    failure: Option<Failure>,
    /// The number of callers that are waiting for the backlog to become empty.
    waiting: usize,
    /// The number of oldest segments that must not wait until the store is idle.
    urgent: usize,
    /// Whether the store is idle, so that checkpoints do not compete with writes.
    idle: bool,
    closed: bool,
}

impl Backlog {
    pub(crate) fn new(
        sealed: impl IntoIterator<Item = Sealed>,
        config: &LocalConfig,
        ledger: &Ledger,
    ) -> Self {
        let mut state = State {
            sealed: sealed.into_iter().collect(),
            claim: ledger.claim(0),
            ..State::default()
        };
        state.update_claim();
        Self {
            state: Mutex::new(state),
            worker: Worker::new("nexus-checkpoint"),
            changed: Condvar::new(),
            resting_max: config.segments_resting_max,
            behind_max: config.segments_behind_max,
        }
    }

    pub(crate) fn push(&self, segment: Sealed) {
        let mut state = self.state.lock();
        state.sealed.push_back(segment);
        state.active_bytes = 0;
        self.wake_if_due(&state);
    }

    /// Records whether the store is idle, which allows checkpoints to start.
    pub(crate) fn set_idle(&self, idle: bool) {
        let mut state = self.state.lock();
        state.idle = idle;
        self.wake_if_due(&state);
    }

    /// Has the segments that are sealed now checkpointed, even while the store is busy.
    pub(crate) fn make_all_due(&self) {
        let mut state = self.state.lock();
        state.urgent = state.sealed.len();
        self.wake_if_due(&state);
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
        self.wake_if_due(&state);
        while state.sealed.len() > behind_max {
            if let Some(failure) = state.failure.as_ref().filter(|_| state.attempts > seen) {
                return Err(failure.clone());
            }
            self.changed.wait(&mut state);
        }
        Ok(())
    }

    fn wake_if_due(&self, state: &State) {
        if state.due(self.resting_max).is_some() {
            self.worker.wake();
        }
    }

    /// Returns the oldest segment if its checkpoint is due. Returns `Break` once the backlog is
    /// closed and there is nothing to attempt.
    pub(crate) fn next_due(&self) -> ControlFlow<(), Option<Sealed>> {
        let state = self.state.lock();
        match state.due(self.resting_max) {
            None if state.closed => ControlFlow::Break(()),
            due => ControlFlow::Continue(due.cloned()),
        }
    }

    /// Records the length of the active segment.
    pub(crate) fn set_active_bytes(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.active_bytes = bytes;
        state.update_claim();
    }

    /// Records the outcome of a checkpoint of the oldest segment.
    pub(crate) fn ended(&self, outcome: Result<()>) {
        let mut state = self.state.lock();
        state.attempts += 1;
        state.failure = outcome.err();
        if state.failure.is_none() {
            state.sealed.pop_front();
            state.urgent = state.urgent.saturating_sub(1);
            state.update_claim();
        }
        drop(state);
        self.changed.notify_all();
    }

    /// Records that no more segments will be pushed.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.worker.wake();
    }

    pub(crate) fn len(&self) -> usize {
        self.state.lock().sealed.len()
    }
}

impl State {
    fn update_claim(&mut self) {
        let lengths = self.sealed.iter().map(|sealed| sealed.end);
        self.claim.resize(lengths.fold(self.active_bytes, u64::max));
    }

    fn due(&self, resting_max: usize) -> Option<&Sealed> {
        let is_due = self.sealed.len() > resting_max
            || self.idle
            || self.closed
            || self.waiting > 0
            || self.urgent > 0;
        self.sealed
            .front()
            .filter(|_| is_due && self.failure.is_none())
    }
}
