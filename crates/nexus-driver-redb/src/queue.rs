//! The queue of commit and sync requests that wait for the committer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::{Duration, Instant};

use nexus_kernel::{Commit, Durability, Error, Kind, Result, Revision, Txn};
use nexus_resources::worker::Worker;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::config::RedbConfig;
use crate::error;

#[cfg(test)]
mod tests;

/// The number of bytes that one permit of [`Queue::room`] represents.
const PERMIT_BYTES: usize = 4096;
/// The longest time that a request waits for others to share its flush.
const GATHER_MAX: Duration = Duration::from_millis(3);
/// A flush waits for one request from this many callers.
const CALLERS_PER_REQUEST: usize = 4;

/// A request to the committer, with the channel for its response.
pub(crate) enum Request {
    Commit(Txn, oneshot::Sender<Result<Commit>>),
    Sync(oneshot::Sender<Result<Revision>>),
}

/// A first-in, first-out queue of requests. It is bounded in bytes and has one consumer at a time.
pub(crate) struct Queue {
    state: Mutex<State>,
    /// The committer's thread.
    pub(crate) worker: Worker,
    /// Wakes that thread while it waits for more requests to share a flush.
    gathered: Condvar,
    /// One bit for each of the last eight groups, which is set if it had several requests.
    crowded: AtomicU8,
    /// Whether the queue was closed with [`Closed::Damaged`].
    damaged: AtomicBool,
    room: Arc<Semaphore>,
    permits_max: usize,
    group_txns_max: usize,
    group_bytes_max: usize,
}

#[derive(Default)]
struct State {
    /// An estimate of the number of callers that commit at the same time.
    callers: usize,
    /// The number of requests that the committer's thread is waiting for, if more than one.
    wanted: usize,
    /// Whether the group that is being served was meant to have several requests.
    has_gathered: bool,
    waiting: VecDeque<Waiting>,
    /// When the committer's thread has work, even if the queue is empty.
    wake_at: Option<Instant>,
    closed: Option<Closed>,
}

/// A queued request with its share of the queue's capacity.
pub(crate) struct Waiting {
    pub(crate) request: Request,
    pub(crate) bytes: usize,
    _room: OwnedSemaphorePermit,
}

/// What the committer's thread must do next.
pub(crate) enum Step {
    Serve,
    /// Nothing is due. The thread is woken when that changes.
    Rest,
    /// The queue is closed and drained.
    Finish,
}

/// The reason why the queue accepts no more requests.
#[derive(Clone, Copy)]
pub(crate) enum Closed {
    /// The store was closed normally.
    Gracefully,
    /// A write failed. The file's contents are unknown until it is reopened.
    AfterFailure,
    /// The file is corrupt.
    Damaged,
}

impl Closed {
    fn error(self) -> Error {
        match self {
            Self::Gracefully => error::closed(),
            Self::AfterFailure => Error::unavailable(
                "the metastore stopped after a failed write; check the disk, then restart the node",
            ),
            Self::Damaged => error::corrupt(),
        }
    }

    /// Returns the reason for closing after `error`.
    pub(crate) fn after(error: &Error) -> Self {
        match error.kind() {
            Kind::Corrupt => Self::Damaged,
            _ => Self::AfterFailure,
        }
    }
}

impl Queue {
    pub(crate) fn new(config: &RedbConfig) -> Self {
        let permits_max = (config.queue_bytes_max / PERMIT_BYTES).max(1);
        Self {
            state: Mutex::default(),
            worker: Worker::new("redb-committer"),
            gathered: Condvar::new(),
            crowded: AtomicU8::new(0),
            damaged: AtomicBool::new(false),
            room: Arc::new(Semaphore::new(permits_max)),
            permits_max,
            group_txns_max: config.group_txns_max.max(1),
            group_bytes_max: config.group_bytes_max,
        }
    }

    /// Waits for space and adds a request of `bytes`. The caller must then [`wake`](Self::wake) the
    /// committer's thread or run the committer itself.
    pub(crate) async fn push(&self, request: Request, bytes: usize) -> Result<()> {
        let room = self.room.clone();
        let Ok(room) = room.acquire_many_owned(self.permits(bytes)).await else {
            return Err(self.why_closed());
        };
        let mut state = self.state.lock();
        if let Some(closed) = state.closed {
            return Err(closed.error());
        }
        state.waiting.push_back(Waiting {
            request,
            bytes,
            _room: room,
        });
        Ok(())
    }

    /// Wakes the committer's thread if the requests that it waits for are queued.
    pub(crate) fn wake(&self) {
        let state = self.state.lock();
        if state.waiting.len() >= state.wanted.max(1) {
            drop(state);
            if !self.gathered.notify_one() {
                self.worker.wake();
            }
        }
    }

    /// Sets when the committer's thread has work, even if the queue is empty.
    pub(crate) fn set_wake_at(&self, wake_at: Option<Instant>) {
        let before = std::mem::replace(&mut self.state.lock().wake_at, wake_at);
        if let Some(at) = wake_at.filter(|at| before.is_none_or(|before| *at < before)) {
            self.gathered.notify_one();
            self.worker.wake_by(at);
        }
    }

    /// Returns what the committer's thread must do next.
    pub(crate) fn next_step(&self) -> Step {
        let mut state = self.state.lock();
        match (state.closed, state.wake_at) {
            _ if !state.waiting.is_empty() => {
                self.gather(&mut state);
                Step::Serve
            }
            (Some(_), _) => Step::Finish,
            (None, Some(at)) if at <= Instant::now() => Step::Serve,
            (None, Some(at)) => {
                self.worker.wake_by(at);
                Step::Rest
            }
            (None, None) => Step::Rest,
        }
    }

    /// Waits briefly until a quarter of the callers are queued. The others keep the processors busy
    /// meanwhile, and each flush that is saved leaves them more time.
    fn gather(&self, state: &mut MutexGuard<'_, State>) {
        state.wanted = state.callers / CALLERS_PER_REQUEST;
        state.has_gathered = state.wanted > 1;
        if state.waiting.len() < state.wanted
            && self.gathered.wait_for(state, GATHER_MAX).timed_out()
        {
            state.callers = state.callers.min(CALLERS_PER_REQUEST * state.waiting.len());
        }
        state.wanted = 0;
    }

    /// Corrects the estimate of the callers after a flush, before its requests are answered.
    ///
    /// The size of a group alone would give too low an estimate, because most callers of a busy node
    /// are waiting for a processor. If several durable commits arrived during the flush, the next
    /// group can wait for one more. If none did, the processors may have been idle.
    pub(crate) fn note_flushed(&self) {
        let mut state = self.state.lock();
        if !std::mem::take(&mut state.has_gathered) {
            return;
        }
        let txns = state.waiting.iter().filter_map(|it| it.request.txn());
        let durable = txns.filter(|txn| txn.durability == Durability::Sync);
        let arrived = durable.take(2).count();
        state.callers = match arrived {
            0 => state.callers.saturating_sub(CALLERS_PER_REQUEST),
            1 => state.callers,
            _ => state.callers + CALLERS_PER_REQUEST,
        };
    }

    /// Takes the first request, unless it is a commit that must be durable before it is visible.
    pub(crate) fn take_deferrable(&self) -> Option<Waiting> {
        let mut state = self.state.lock();
        let must_flush = |txn: &Txn| txn.durability == Durability::Sync;
        let unhurried = |next: &mut Waiting| !next.request.txn().is_some_and(must_flush);
        state.waiting.pop_front_if(unhurried)
    }

    /// Takes as many queued requests as fit in one group.
    pub(crate) fn take_group(&self) -> Vec<Waiting> {
        let mut state = self.state.lock();
        let mut group = Vec::with_capacity(state.waiting.len().min(self.group_txns_max));
        let mut bytes = 0;
        while group.len() < self.group_txns_max {
            let fits =
                |next: &mut Waiting| bytes == 0 || bytes + next.bytes <= self.group_bytes_max;
            let Some(next) = state.waiting.pop_front_if(fits) else {
                break;
            };
            bytes += next.bytes;
            group.push(next);
        }
        state.callers = state.callers.max(group.len());
        if !group.is_empty() {
            let earlier = self.crowded.load(Ordering::Relaxed) << 1;
            self.crowded
                .store(earlier | u8::from(group.len() > 1), Ordering::Relaxed);
        }
        group
    }

    /// Puts requests back at the front of the queue.
    pub(crate) fn put_back(&self, group: Vec<Waiting>) {
        let mut state = self.state.lock();
        for waiting in group.into_iter().rev() {
            state.waiting.push_front(waiting);
        }
    }

    /// Returns whether the queue is empty and open.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.waiting.is_empty() && state.closed.is_none()
    }

    /// Returns whether callers are arriving one at a time.
    pub(crate) fn is_quiet(&self) -> bool {
        self.crowded.load(Ordering::Relaxed) == 0
    }

    /// Rejects new requests. After a failure the queued requests are rejected too; otherwise they
    /// are still served. A failure always takes precedence as the recorded reason.
    pub(crate) fn close(&self, reason: Closed) {
        let mut state = self.state.lock();
        let reason = match (state.closed, reason) {
            (Some(Closed::Damaged), _) | (_, Closed::Damaged) => Closed::Damaged,
            (Some(Closed::AfterFailure), _) => Closed::AfterFailure,
            _ => reason,
        };
        if matches!(reason, Closed::Damaged) {
            self.damaged.store(true, Ordering::Relaxed);
        }
        state.closed = Some(reason);
        let dropped = match reason {
            Closed::Gracefully => VecDeque::new(),
            Closed::AfterFailure | Closed::Damaged => std::mem::take(&mut state.waiting),
        };
        drop(state);
        self.room.close();
        self.gathered.notify_one();
        self.worker.wake();
        for waiting in dropped {
            waiting.request.refuse(reason.error());
        }
    }

    /// Returns the error for a request that arrives after the queue has closed.
    pub(crate) fn why_closed(&self) -> Error {
        let closed = self.state.lock().closed;
        closed.unwrap_or(Closed::Gracefully).error()
    }

    /// Returns an error if a failure closed the queue.
    pub(crate) fn check_closed_gracefully(&self) -> Result<()> {
        match self.state.lock().closed {
            Some(failed @ (Closed::AfterFailure | Closed::Damaged)) => Err(failed.error()),
            _ => Ok(()),
        }
    }

    /// Returns an error if the queue is closed for any reason.
    pub(crate) fn check_open(&self) -> Result<()> {
        self.state
            .lock()
            .closed
            .map_or(Ok(()), |why| Err(why.error()))
    }

    /// Returns an error if the file is corrupt. No request is served then, not even a read.
    pub(crate) fn check_undamaged(&self) -> Result<()> {
        match self.damaged.load(Ordering::Relaxed) {
            true => Err(Closed::Damaged.error()),
            false => Ok(()),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.state.lock().waiting.len()
    }

    fn permits(&self, bytes: usize) -> u32 {
        let permits = (1 + bytes / PERMIT_BYTES).min(self.permits_max);
        u32::try_from(permits).expect("a transaction is far below 16 TiB")
    }
}

impl Request {
    pub(crate) fn txn(&self) -> Option<&Txn> {
        match self {
            Self::Commit(txn, _) => Some(txn),
            Self::Sync(_) => None,
        }
    }

    /// Responds to a commit. It does not matter if the caller has stopped waiting.
    pub(crate) fn answer(self, verdict: Result<Commit>) {
        if let Self::Commit(_, answer) = self {
            drop(answer.send(verdict));
        }
    }

    /// Responds with an error. It does not matter if the caller has stopped waiting.
    pub(crate) fn refuse(self, error: Error) {
        match self {
            Self::Commit(_, answer) => drop(answer.send(Err(error))),
            Self::Sync(answer) => drop(answer.send(Err(error))),
        }
    }
}
