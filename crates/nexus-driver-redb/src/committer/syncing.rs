//! Handles callers of `sync`, which wait until everything visible to them is durable. They share
//! the next log record or, if their changes do not fit in one, the next checkpoint. The committer's
//! lock is not held while they wait for the barrier, so relaxed commits continue meanwhile.

use std::sync::Arc;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Revision};

use super::{CloseQueueOnPanic, Committer};
use crate::barrier::Barrier;
use crate::batch::Failure;
use crate::queue::{Request, Waiting};
use crate::wal::Prefix;

/// A caller flushes on its own thread only while flushes take at most this long. That thread may be
/// the one that brings further requests, which could share a slow flush.
const QUICK_FLUSH_MAX: Duration = Duration::from_millis(3);

/// A waiting caller of `sync`, and the revision that was visible when it called.
pub(super) struct Syncing {
    visible: Revision,
    waiting: Waiting,
}

impl Committer {
    /// Queues a `sync` request, which completes when everything visible now is durable.
    pub(super) fn wait_for_flush(&mut self, waiting: Waiting) {
        let visible = self.visible;
        self.syncing.push_back(Syncing { visible, waiting });
        self.answer_synced();
    }

    /// Returns whether the barrier is clean and the disk is fast.
    pub(super) fn can_flush_quickly(&self) -> bool {
        self.barrier.is_clean() && self.last_flush <= QUICK_FLUSH_MAX
    }

    /// Logs what the callers of `sync` wait for, if the barrier is clean and the disk is fast.
    /// Otherwise it leaves them to the committer's thread.
    pub(super) fn serve_syncing(&mut self) {
        if self.syncing.is_empty() {
            return;
        }
        let is_quick = self.can_flush_quickly();
        match self.loggable().filter(|_| is_quick) {
            Some(prefix) => self.end_sync(prefix, Ok(())),
            None => self.schedule(),
        }
    }

    /// Returns the changes that the callers of `sync` wait for, and the barrier that must complete
    /// before [`end_sync`](Self::end_sync) logs them.
    pub(crate) fn begin_sync(&self) -> Option<(Prefix, Arc<Barrier>)> {
        self.syncing.front()?;
        Some((self.loggable()?, self.barrier.clone()))
    }

    /// Logs changes whose barrier has ended, and responds to their callers. An I/O error closes the
    /// queue.
    pub(crate) fn end_sync(&mut self, prefix: Prefix, barrier: nexus_kernel::Result<()>) {
        let _panics = CloseQueueOnPanic(self.queue.clone());
        if self.queue.check_closed_gracefully().is_err() {
            // A write failed while the barrier was awaited.
            let queue = Arc::clone(&self.queue);
            return self.refuse_syncing(|| queue.why_closed());
        }
        let started = Instant::now();
        let barrier = barrier.map_err(Failure::Barrier);
        match barrier.and_then(|()| self.log(prefix, true)) {
            Ok(true) => {
                self.became_durable(prefix.newest, started);
                self.keep_room_in_wal(started);
            }
            Ok(false) => {}
            Err(failure) => self.flush_failed(&failure),
        }
        self.schedule();
    }

    /// Records that a flush which began at `started` has made `revision` durable.
    pub(super) fn became_durable(&mut self, revision: Revision, started: Instant) {
        if revision > self.durable {
            self.durable = revision;
            self.last_flush = started.elapsed();
            self.counters.synced(revision, self.last_flush);
        }
        if self.durable == self.visible {
            self.unlogged.restart(self.visible);
        }
        self.answer_synced();
    }

    /// Responds to the `sync` requests whose revisions are now durable.
    fn answer_synced(&mut self) {
        let durable = self.durable;
        while let Some(synced) = self.syncing.pop_front_if(|next| next.visible <= durable) {
            synced.waiting.request.synced(durable);
        }
    }

    /// Fails every waiting `sync` request with `error`.
    pub(super) fn refuse_syncing(&mut self, error: impl Fn() -> Error) {
        for failed in self.syncing.drain(..) {
            failed.waiting.request.refuse(error());
        }
    }
}

impl Request {
    /// Responds to a `sync` request. It does not matter if the caller has stopped waiting.
    fn synced(self, durable: Revision) {
        if let Self::Sync(answer) = self {
            drop(answer.send(Ok(durable)));
        }
    }
}
