//! The lock that decides which thread runs the committer: its own thread or, briefly, a caller's.
//!
//! Passing a request to another thread and getting the response costs two context switches, about
//! as much as a flush. A caller therefore performs in-memory commits itself. While callers arrive
//! one at a time, a caller also performs the flush, including the requests that were queued
//! meanwhile. Under load the committer's thread does this work, and callers do not block. That
//! thread also flushes the memtables, without holding the lock, either on a timer or immediately
//! when a caller waits in `sync`.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use nexus_kernel::{RestoreStep, Result, Txn};
use parking_lot::Mutex;

use crate::committer::{Committer, CommitterThread};
use crate::config::RedbConfig;
use crate::evaluate::Verdict;
use crate::queue::{Closed, Queue};

/// How long a caller waits for the lock. This is longer than an in-memory commit takes, and shorter
/// than a hand-off to the committer's thread.
const PATIENCE: Duration = Duration::from_micros(20);

/// The lock through which every commit passes.
pub(crate) struct CommitterLock {
    committer: Mutex<Option<Committer>>,
    /// Held by the committer's thread during a flush, and while the file is replaced. It is
    /// acquired before the `committer` lock.
    file: Mutex<()>,
    queue: Arc<Queue>,
}

impl CommitterLock {
    pub(crate) fn new(committer: Committer, queue: Arc<Queue>) -> Self {
        Self {
            committer: Mutex::new(Some(committer)),
            file: Mutex::default(),
            queue,
        }
    }

    /// Runs the committer's thread. Returns once the queue is closed and drained, or a write has
    /// failed.
    pub(crate) fn serve(&self) {
        let _panics = DropCommitterOnPanic(self);
        while self.queue.wait_for_work() {
            let _file = self.file.lock();
            let flush = self.with_committer(|committer| {
                committer.serve_waiting(CommitterThread::Thread);
                committer.begin_flush()
            });
            if let Some(flush) = flush.flatten() {
                self.serve_queued();
                let flushed = flush.run();
                self.with_committer(|committer| committer.end_flush(flushed));
            }
        }
        if let Some(committer) = self.committer.lock().take() {
            committer.finish();
        }
    }

    /// Commits a transaction that needs no flush in the caller's thread. Returns `None` if it needs
    /// a flush, if other requests are queued, or if another thread holds the lock for too long.
    pub(crate) fn commit_in_memory(&self, txn: &Txn, bytes: usize) -> Option<Verdict> {
        let mut committer = self.committer.try_lock_for(PATIENCE)?;
        if !self.queue.is_idle() {
            return None;
        }
        let verdict = committer.as_mut()?.commit_in_memory(txn, bytes);
        drop(committer);
        self.serve_queued();
        verdict
    }

    /// Commits one group in the caller's thread, unless another thread holds the lock or the commit
    /// would be slow. Timed flushes are left to the committer's own thread.
    pub(crate) fn serve_once_if_free(&self) {
        if let Some(mut committer) = self.committer.try_lock()
            && let Some(committer) = committer.as_mut()
        {
            committer.serve_waiting(CommitterThread::Caller);
        }
    }

    /// Performs one step of a restore, and blocks until it is durable. Returns `None` if the store
    /// is closed.
    pub(crate) fn restore(&self, step: &RestoreStep) -> Option<Result<()>> {
        self.with_committer(|committer| committer.restore(step))
    }

    /// Replaces the file with a copy that contains no deleted data, and blocks until that is
    /// durable. Returns `None` if the store is closed.
    pub(crate) fn rewrite(&self, config: &RedbConfig) -> Option<Result<()>> {
        let _file = self.file.lock();
        self.with_committer(|committer| committer.rewrite(config))
    }

    /// Serves the requests that were queued while the lock was held, because the committer's thread
    /// may be busy with a flush.
    fn serve_queued(&self) {
        if self.queue.len() > 0
            && let Some(mut committer) = self.committer.try_lock()
            && let Some(committer) = committer.as_mut()
        {
            committer.serve_in_memory();
        }
        // Nothing else would wake the thread for a request that was put back in the queue.
        self.queue.wake();
    }

    fn end(&self) {
        self.queue.close(Closed::AfterFailure);
        self.committer.lock().take();
    }

    fn with_committer<T>(&self, act: impl FnOnce(&mut Committer) -> T) -> Option<T> {
        self.committer.lock().as_mut().map(act)
    }
}

/// A guard that drops the committer on a panic, so that tasks waiting on it learn that it has
/// ended.
struct DropCommitterOnPanic<'a>(&'a CommitterLock);

impl Drop for DropCommitterOnPanic<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.end();
        }
    }
}
