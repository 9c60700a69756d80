//! The committer, which evaluates each transaction and decides when changes become durable.

mod cache;
mod checkpoints;
mod group;
mod in_memory;
mod logging;
mod restoring;
mod rewriting;
mod syncing;

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Kind, Revision};
use parking_lot::{
    MappedRwLockReadGuard, MappedRwLockWriteGuard, RwLockReadGuard, RwLockWriteGuard,
};
use tokio::sync::watch;

use crate::barrier::Barrier;
use crate::batch::Failure;
use crate::committer::syncing::Syncing;
use crate::compaction::Uncopied;
use crate::config::RedbConfig;
use crate::layers::{Shared, View};
use crate::memtable::Memtable;
use crate::progress::Progress;
use crate::queue::{Closed, Queue};
use crate::recent::RecentTxnIds;
use crate::space::DiskSpace;
use crate::stats::Counters;
use crate::wal::{Unlogged, Wal, WalPlace};

/// The most buffered bytes that a caller's thread may have to write in addition to its own
/// transaction.
const LIGHT_BYTES_MAX: usize = 256 << 10;

/// The thread in which the committer is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitterThread {
    /// A caller's thread, which other tasks need. It waits for at most one flush, and never for the
    /// barrier.
    Caller,
    Thread,
}

/// Whether the committer could serve the requests that it took from the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Served {
    Yes,
    /// The requests are back in the queue. They need the committer's own thread, or the end of the
    /// checkpoint that is in progress.
    Later,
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
    /// Where the write-ahead log is created. `None` if the store runs without one.
    wal_place: Option<WalPlace>,
    /// The write-ahead log, from the first write to the file until the store is closed.
    wal: Option<Wal>,
    unlogged: Unlogged,
    /// The newest revision that readers see.
    visible: Revision,
    /// The newest revision that would survive a power loss.
    durable: Revision,
    /// The newest revision in the file.
    stored: Revision,
    /// The highest revision that may become visible without a flush.
    reserved: Revision,
    relaxed_delay_max: Duration,
    relaxed_commits_max: u64,
    memtable_bytes_max: usize,
    cache_bytes: usize,
    /// When a page cache that was shrunk may get its full size again.
    grow_cache_at: Option<Instant>,
    /// The deadline by which the changes in memory must be written to the file.
    flush_at: Option<Instant>,
    /// Whether a checkpoint is in progress.
    flushing: bool,
    syncing: VecDeque<Syncing>,
    /// How long the last flush took that made a commit durable.
    last_flush: Duration,
    /// Receives the changes to the file while a compaction copies it.
    uncopied: Weak<Uncopied>,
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
        wal_place: Option<WalPlace>,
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
            wal_place,
            wal: None,
            unlogged: Unlogged::after(began_at),
            visible: began_at,
            durable: began_at,
            stored: began_at,
            reserved: began_at,
            relaxed_delay_max: config.relaxed_delay_max,
            relaxed_commits_max: config.relaxed_commits_max,
            memtable_bytes_max: config.memtable_bytes_max,
            cache_bytes: config.cache_bytes,
            grow_cache_at: None,
            flush_at: None,
            flushing: false,
            syncing: VecDeque::new(),
            last_flush: Duration::ZERO,
            uncopied: Weak::new(),
        }
    }

    /// Returns a channel with the newest visible revision. It closes when the committer ends.
    pub(crate) fn newest(&self) -> watch::Receiver<Revision> {
        self.newest.subscribe()
    }

    /// Commits the relaxed transactions at the head of the queue, and then as many waiting requests
    /// as fit in one group, and responds to them.
    pub(crate) fn serve_waiting(&mut self, place: CommitterThread) -> Served {
        self.serve_in_memory();
        let group = self.queue.take_group();
        let served = match group.is_empty() {
            true => Served::Yes,
            false => self.serve(group, place),
        };
        self.serve_syncing();
        served
    }

    /// Returns whether a checkpoint is in progress.
    pub(crate) fn is_flushing(&self) -> bool {
        self.flushing
    }

    /// Tells the committer's thread when it has work other than queued requests.
    pub(crate) fn schedule(&self) {
        let timer = self.flush_at.into_iter().chain(self.grow_cache_at).min();
        let timer = timer.filter(|_| !self.flushing);
        let for_syncing = !self.syncing.is_empty() && (!self.flushing || self.loggable().is_some());
        let wake_at = for_syncing.then(Instant::now).or(timer);
        self.queue.set_wake_at(wake_at);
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

    /// Writes everything to the file and clears the reservation, so that the next start needs no
    /// log and resumes at the very next revision.
    fn flush_for_close(&mut self) -> Result<(), Failure> {
        if self.stored == self.visible && self.reserved <= self.visible && self.wal.is_none() {
            return Ok(());
        }
        self.write_and_remove_wal(self.visible)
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
