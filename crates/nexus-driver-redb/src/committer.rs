//! The committer, which evaluates each transaction and decides when changes become durable.

mod group;
mod in_memory;
mod restoring;
mod rewriting;
mod syncing;

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Kind, Revision};
use parking_lot::{
    MappedRwLockReadGuard, MappedRwLockWriteGuard, RwLockReadGuard, RwLockWriteGuard,
};
use tokio::sync::watch;

use crate::barrier::Barrier;
use crate::batch::{Failure, Reserved};
use crate::committer::syncing::Syncing;
use crate::config::RedbConfig;
use crate::flush::{Flush, Flushed};
use crate::layers::{FrozenLayers, Shared, View};
use crate::memtable::Memtable;
use crate::open::Progress;
use crate::queue::{Closed, Queue};
use crate::recent::RecentTxnIds;
use crate::space::DiskSpace;
use crate::stats::Counters;

/// The most buffered bytes that a caller's thread may have to write in addition to its own
/// transaction.
const LIGHT_BYTES_MAX: usize = 256 << 10;

/// The delay before a flush is retried after its barrier failed.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The thread in which the committer is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitterThread {
    /// A caller's thread, which other tasks need. It waits for at most one flush, and never for the
    /// barrier.
    Caller,
    Thread,
}

/// The store's single writer.
pub(crate) struct Committer {
    view: Shared,
    queue: Arc<Queue>,
    barrier: Arc<Barrier>,
    counters: Arc<Counters>,
    newest: watch::Sender<Revision>,
    recent: RecentTxnIds,
    /// Monitors free disk space. `None` if the store is not backed by a file.
    space: Option<DiskSpace>,
    /// The newest revision that readers see.
    visible: Revision,
    /// The newest revision that would survive a power loss.
    durable: Revision,
    /// The highest revision that may become visible without a flush.
    reserved: Revision,
    relaxed_delay_max: Duration,
    relaxed_commits_max: u64,
    memtable_bytes_max: usize,
    /// The deadline by which the changes in memory must be flushed.
    flush_at: Option<Instant>,
    /// Whether a [`Flush`] is in progress.
    flushing: bool,
    syncing: VecDeque<Syncing>,
}

/// The state that the committer shares with the rest of the store.
pub(crate) struct SharedParts {
    pub(crate) view: Shared,
    pub(crate) queue: Arc<Queue>,
    pub(crate) barrier: Arc<Barrier>,
    pub(crate) counters: Arc<Counters>,
}

impl Committer {
    /// Creates a committer that resumes from `progress`.
    pub(crate) fn new(
        parts: SharedParts,
        progress: Progress,
        space: Option<DiskSpace>,
        config: &RedbConfig,
    ) -> Self {
        let began_at = progress.revision;
        Self {
            view: parts.view,
            queue: parts.queue,
            barrier: parts.barrier,
            counters: parts.counters,
            newest: watch::Sender::new(began_at),
            recent: progress.recent,
            space,
            visible: began_at,
            durable: began_at,
            reserved: began_at,
            relaxed_delay_max: config.relaxed_delay_max,
            relaxed_commits_max: config.relaxed_commits_max,
            memtable_bytes_max: config.memtable_bytes_max,
            flush_at: None,
            flushing: false,
            syncing: VecDeque::new(),
        }
    }

    /// Returns a channel with the newest visible revision. It closes when the committer ends.
    pub(crate) fn newest(&self) -> watch::Receiver<Revision> {
        self.newest.subscribe()
    }

    /// Commits the relaxed transactions at the head of the queue, and then as many waiting requests
    /// as fit in one group, and responds to them.
    pub(crate) fn serve_waiting(&mut self, place: CommitterThread) {
        self.serve_in_memory();
        if self.flushing || (place == CommitterThread::Caller && !self.is_light()) {
            return;
        }
        let group = self.queue.take_group();
        if place == CommitterThread::Caller && !self.barrier.is_clean() {
            self.queue.put_back(group);
        } else if !group.is_empty() {
            self.serve(group, place);
        }
    }

    /// Seals the changes that are due to become durable, and returns the flush that writes them.
    pub(crate) fn begin_flush(&mut self) -> Option<Flush> {
        let now = Instant::now();
        if self.flushing || self.flush_at.is_none_or(|at| at > now) {
            return None;
        }
        // Seal even if no row changed, because the commit's revision must never be reused.
        if self.view().sealed().is_none() && self.durable < self.visible {
            self.seal(now);
        }
        let sealed = self.view().sealed().map(|sealed| sealed.newest);
        let has_more = sealed.is_some_and(|newest| newest < self.visible);
        self.flush_at = has_more.then(|| now + self.relaxed_delay_max);
        self.queue.set_flush_at(self.flush_at);
        let view = self.view();
        view.sealed()?;
        let flush = Flush {
            opened: view.opened.clone(),
            below: view.below.clone(),
            barrier: self.barrier.clone(),
            relaxed_commits_max: self.relaxed_commits_max,
            is_urgent: !self.syncing.is_empty(),
            started: now,
        };
        drop(view);
        self.flushing = true;
        Some(flush)
    }

    /// Records the result of a flush. An I/O error closes the queue.
    pub(crate) fn end_flush(&mut self, flushed: Flushed) {
        self.flushing = false;
        match flushed.base {
            Ok(base) => {
                self.view_mut().below = Arc::new(FrozenLayers::from(base));
                self.durable = flushed.newest;
                self.reserved = flushed.reserved;
                self.counters.synced(flushed.started.elapsed());
                self.answer_synced();
                self.flush_for_syncing();
            }
            Err(failure) => self.flush_failed(&failure),
        }
    }

    /// Handles a failed flush. Callers that wait for a later flush also get the error, because
    /// their flush includes the changes that just failed.
    fn flush_failed(&mut self, failure: &Failure) {
        self.refuse_syncing(|| failure.answer());
        if failure.may_be_tried_again() {
            self.flush_at = Some(Instant::now() + RETRY_DELAY);
            self.queue.set_flush_at(self.flush_at);
        } else {
            self.stop(&failure.answer());
        }
    }

    /// Stops accepting requests after an I/O error.
    fn stop(&self, error: &Error) {
        self.queue.close(Closed::after(error));
        if error.kind() == Kind::Corrupt {
            self.view().opened.note_damage();
        }
    }

    /// Makes everything durable and closes the database, unless a write has failed.
    pub(crate) fn finish(mut self) {
        if self.queue.check_closed_gracefully().is_ok() {
            if let Err(failure) = self.flush_for_close() {
                self.stop(&failure.answer());
            }
            self.view.write().take();
        }
        let queue = Arc::clone(&self.queue);
        self.refuse_syncing(|| queue.why_closed());
    }

    /// Makes everything durable and clears the reservation, so that the next start resumes at the
    /// very next revision.
    fn flush_for_close(&mut self) -> Result<(), Failure> {
        if self.durable == self.visible && self.reserved <= self.visible {
            return Ok(());
        }
        self.barrier.flush().map_err(Failure::Barrier)?;
        self.write(&Memtable::default(), self.visible, Reserved::Nothing)?;
        Ok(())
    }

    /// Returns whether the memtables are so small that flushing them takes little longer than an
    /// empty flush.
    fn is_light(&self) -> bool {
        let view = self.view();
        let bytes = view.memtables().map(Memtable::bytes);
        bytes.sum::<usize>() <= LIGHT_BYTES_MAX
    }

    fn view(&self) -> MappedRwLockReadGuard<'_, View> {
        RwLockReadGuard::map(self.view.read(), |view| {
            view.as_ref().expect("only the committer closes the store")
        })
    }

    fn view_mut(&self) -> MappedRwLockWriteGuard<'_, View> {
        RwLockWriteGuard::map(self.view.write(), |view| {
            view.as_mut().expect("only the committer closes the store")
        })
    }
}

/// A guard that closes the queue on a panic, so that no caller waits for ever for a dead committer.
pub(crate) struct CloseQueueOnPanic(pub(crate) Arc<Queue>);

impl Drop for CloseQueueOnPanic {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.close(Closed::AfterFailure);
        }
    }
}
