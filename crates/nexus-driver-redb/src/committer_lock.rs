//! The lock that decides which thread runs the committer: its own thread or, briefly, a caller's.
//!
//! Passing a request to another thread and getting the response costs two context switches, about
//! as much as a flush. A caller therefore performs in-memory commits itself. While callers arrive
//! one at a time, a caller also performs the flush, including the requests that were queued
//! meanwhile. Under load the committer's thread does this work, and callers do not block. That
//! thread also starts the checkpoints, each of which runs in another thread without the lock.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use nexus_kernel::{RestoreStep, Result, Txn};
use nexus_resources::memory::Shrink;
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};

use crate::committer::{Committer, CommitterThread, Served};
use crate::evaluate::Verdict;
use crate::flush::Flush;
use crate::queue::{Closed, Queue, Step};

/// How long a caller waits for the lock. This is longer than an in-memory commit takes, and shorter
/// than a hand-off to the committer's thread.
const PATIENCE: Duration = Duration::from_micros(20);

/// The lock through which every commit passes.
pub(crate) struct CommitterLock {
    committer: Mutex<Option<Committer>>,
    /// Signals the end of a checkpoint.
    flushed: Condvar,
    /// Read-locked until a checkpoint has freed the layers that it replaced.
    freeing: RwLock<()>,
    should_shrink: AtomicBool,
    queue: Arc<Queue>,
}

impl CommitterLock {
    pub(crate) fn new(committer: Committer, queue: Arc<Queue>) -> Self {
        Self {
            committer: Mutex::new(Some(committer)),
            flushed: Condvar::new(),
            freeing: RwLock::default(),
            should_shrink: AtomicBool::new(false),
            queue,
        }
    }

    /// Runs the committer's thread until nothing is due. Returns `Break` once the queue is closed
    /// and drained, or a write has failed.
    pub(crate) fn serve(self: &Arc<Self>) -> ControlFlow<()> {
        let _panics = DropCommitterOnPanic(self);
        if self.should_shrink.load(Ordering::Relaxed) {
            self.with_committer(|committer| self.resize_cache_if_due(committer));
        }
        loop {
            match self.queue.next_step() {
                Step::Serve => {}
                Step::Rest => return ControlFlow::Continue(()),
                Step::Finish => break,
            }
            if let Some(flush) = self.serve_once() {
                let lock = Arc::clone(self);
                let thread = thread::Builder::new().name("redb-checkpoint".into());
                let started = thread.spawn(move || lock.checkpoint(flush));
                started.expect("the system can start a thread");
            }
        }
        if let Some(committer) = self.lock_between_checkpoints().take() {
            committer.finish();
        }
        ControlFlow::Break(())
    }

    /// Locks the committer at a time when no checkpoint uses the file.
    fn lock_between_checkpoints(&self) -> MutexGuard<'_, Option<Committer>> {
        let mut committer = self.committer.lock();
        self.wait_for_checkpoint(&mut committer);
        drop(self.freeing.write());
        committer
    }

    /// Does the work that is due in the committer's thread, and returns a checkpoint to run.
    fn serve_once(&self) -> Option<Flush> {
        let mut committer = self.committer.lock();
        if committer.as_mut()?.serve_waiting(CommitterThread::Thread) == Served::Later {
            self.wait_for_checkpoint(&mut committer);
        }
        if let Some((prefix, barrier)) = committer.as_ref()?.begin_sync() {
            let flushed = MutexGuard::unlocked(&mut committer, || {
                self.serve_queued();
                barrier.flush()
            });
            committer.as_mut()?.end_sync(prefix, flushed);
        }
        self.resize_cache_if_due(committer.as_mut()?);
        committer.as_mut()?.begin_flush()
    }

    fn resize_cache_if_due(&self, committer: &mut Committer) {
        if committer.is_flushing() {
            return;
        }
        let shrinks =
            self.should_shrink.swap(false, Ordering::Relaxed) && committer.has_large_cache();
        if shrinks || committer.should_grow_cache() {
            drop(self.freeing.write());
            match shrinks {
                true => committer.shrink_cache(),
                false => committer.grow_cache(),
            }
            committer.schedule();
        }
    }

    fn checkpoint(&self, flush: Flush) {
        let _panics = DropCommitterOnPanic(self);
        let _freeing = self.freeing.read();
        let flushed = flush.run();
        let replaced = self.with_committer(|committer| committer.end_flush(flushed));
        self.flushed.notify_all();
        drop(replaced);
    }

    fn wait_for_checkpoint(&self, committer: &mut MutexGuard<'_, Option<Committer>>) {
        self.flushed.wait_while(committer, |committer| {
            committer.as_ref().is_some_and(Committer::is_flushing)
        });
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

    /// Calls `act` when no checkpoint is in progress. Returns `None` if the store is closed.
    pub(crate) fn between_checkpoints<T>(
        &self,
        act: impl FnOnce(&mut Committer) -> T,
    ) -> Option<T> {
        self.lock_between_checkpoints().as_mut().map(act)
    }

    /// Serves the requests that were queued while the lock was held, because the committer's thread
    /// may be waiting for the barrier.
    fn serve_queued(&self) {
        if self.queue.len() > 0
            && let Some(mut committer) = self.committer.try_lock()
            && let Some(committer) = committer.as_mut()
        {
            committer.serve_in_memory();
            committer.schedule();
        }
        // Nothing else would wake the thread for a request that was put back in the queue.
        self.queue.wake();
    }

    fn end(&self) {
        self.queue.close(Closed::AfterFailure);
        self.committer.lock().take();
        self.flushed.notify_all();
    }

    pub(crate) fn with_committer<T>(&self, act: impl FnOnce(&mut Committer) -> T) -> Option<T> {
        self.committer.lock().as_mut().map(act)
    }
}

impl Shrink for CommitterLock {
    fn shrink(&self) {
        // A busy committer decides for itself, and an idle one needs a thread only if it has a cache.
        let idle = self.committer.try_lock();
        if idle.is_none_or(|idle| idle.as_ref().is_some_and(Committer::has_large_cache)) {
            self.should_shrink.store(true, Ordering::Relaxed);
            self.queue.worker.wake();
        }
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
