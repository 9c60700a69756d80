//! An open store on the simulated machine. The test drives the committer directly, without its
//! thread.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Commit, Entry, KeyRange, Limits, Page, Revision, Scan, Txn};
use nexus_testkit::metastore::TestBarrier;
use nexus_testkit::power_loss::SimulatedDisk;
use parking_lot::RwLock;
use tokio::sync::oneshot;

use super::now;
use crate::barrier::Barrier;
use crate::committer::{Committer, CommitterThread, SharedParts};
use crate::config::RedbConfig;
use crate::flush::Flush;
use crate::layers::{Shared, View};
use crate::open;
use crate::progress::Progress;
use crate::queue::{Closed, Queue, Request};
use crate::wal::{Prefix, WalPlace};

/// The state in which a store stopped.
pub(crate) struct End {
    pub(crate) all_is_durable: bool,
    /// Whether the store closed cleanly, so that the next start can trust the page cache.
    pub(crate) was_closed: bool,
}

pub(crate) struct Running {
    committer: Committer,
    queue: Arc<Queue>,
    view: Shared,
    barrier: Arc<Barrier>,
    /// A flush that has started but is not yet written.
    flush: Option<Flush>,
    /// The changes of a `sync` whose barrier has ended, and that are not yet logged.
    sync: Option<(Prefix, nexus_kernel::Result<()>)>,
    /// The last revision that the file holds.
    pub(crate) survived: Revision,
    /// The revision from which the store continues.
    pub(crate) revision: Revision,
}

impl Running {
    pub(crate) fn open(disk: &SimulatedDisk, config: &RedbConfig) -> nexus_kernel::Result<Self> {
        let opened = open::backend(config, disk.clone())?;
        let wal = WalPlace::Backend(Arc::new(disk.second_file()));
        let progress = Progress::recover(&opened, Some(&wal))?;
        let (revision, survived) = (progress.revision, progress.stored);
        let view = View::new(opened, revision, None).map_err(crate::error::storage)?;
        let view = Arc::new(RwLock::new(Some(view)));
        let queue = Arc::new(Queue::new(config));
        let barrier = Arc::<Barrier>::default();
        let parts = SharedParts {
            view: view.clone(),
            queue: queue.clone(),
            barrier: barrier.clone(),
            counters: Arc::default(),
        };
        Ok(Self {
            committer: Committer::new(parts, progress, Some(wal), None, config),
            queue,
            view,
            barrier,
            flush: None,
            sync: None,
            survived,
            revision,
        })
    }

    pub(crate) fn set_barrier(&self) -> Arc<TestBarrier> {
        let barrier = Arc::<TestBarrier>::default();
        self.barrier.set(barrier.clone());
        barrier
    }

    /// Commits and answers those who wait.
    pub(crate) fn serve(&mut self) {
        self.committer.serve_waiting(CommitterThread::Thread);
        if self.queue.len() > 0 {
            // What is left waits for the flush that is under way.
            self.end_flush();
            self.committer.serve_waiting(CommitterThread::Thread);
        }
    }

    /// Begins what the thread would begin now.
    pub(crate) fn begin_flush(&mut self) {
        if let Some((prefix, barrier)) = self.sync.take() {
            self.committer.end_sync(prefix, barrier);
        }
        let sync = self.committer.begin_sync();
        self.sync = sync.map(|(prefix, barrier)| (prefix, barrier.flush()));
        self.flush = self.flush.take().or_else(|| self.committer.begin_flush());
    }

    pub(crate) fn end_flush(&mut self) {
        if let Some(flush) = self.flush.take() {
            self.committer.end_flush(flush.run());
        }
    }

    /// Closes the store in order, as far as the disk lets it.
    pub(crate) fn close(mut self) -> End {
        self.queue.close(Closed::Gracefully);
        self.end_flush();
        let opened = self.view.read().as_ref().map(|view| view.opened.clone());
        self.committer.finish();
        drop(self.view.write().take());
        let opened = opened.and_then(Arc::into_inner);
        End {
            all_is_durable: self.queue.check_closed_gracefully().is_ok(),
            was_closed: opened.expect("nobody else has it").close(),
        }
    }

    pub(crate) fn push(&self, txn: &Txn) -> oneshot::Receiver<nexus_kernel::Result<Commit>> {
        let (answer, answered) = oneshot::channel();
        let bytes = Limits::STANDARD.check_txn(txn).unwrap();
        // A store that failed refuses it; then the answer is an error too.
        let _ = now(self.queue.push(Request::Commit(txn.clone(), answer), bytes));
        answered
    }

    pub(crate) fn push_sync(&self) -> oneshot::Receiver<nexus_kernel::Result<Revision>> {
        let (answer, answered) = oneshot::channel();
        let _ = now(self.queue.push(Request::Sync(answer), 1));
        answered
    }

    pub(crate) fn scan(&self, scan: &Scan) -> Page {
        let part = self.view.read().as_ref().unwrap().part(scan);
        part.page(scan).unwrap()
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<nexus_kernel::Value> {
        let found = self.view.read().as_ref().unwrap().find(key);
        found.resolve(key).unwrap()
    }

    pub(crate) fn rows(&self) -> Vec<Entry> {
        let all = KeyRange {
            start: Bytes::new(),
            end: "z".into(),
        };
        self.scan(&Scan::forward(all, 10_000)).entries
    }
}
