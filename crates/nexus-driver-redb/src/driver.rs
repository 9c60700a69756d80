//! [`RedbMetastore`], which implements the kernel's `Metastore` trait on one redb file.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, Durability, Error, FlushBarrier, Freshness, Limits, Metastore, MetastoreSnapshot, Page,
    RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};
use nexus_resources::memory;
use parking_lot::RwLock;
use redb::{StorageBackend, StorageError};
use tokio::sync::{OwnedMutexGuard, oneshot, watch};

use crate::barrier::Barrier;
use crate::committer::{Committer, SharedParts};
use crate::committer_lock::CommitterLock;
use crate::compaction::{Compaction, Compactor};
use crate::config::RedbConfig;
use crate::layers::{Shared, View};
use crate::memtable::Memtable;
use crate::open::{self, Opened};
use crate::progress::Progress;
use crate::queue::{Closed, Queue, Request};
use crate::snapshots::RedbSnapshot;
use crate::space::DiskSpace;
use crate::stats::{Counters, RedbStats};
use crate::wal::WalPlace;
use crate::{error, reading};

/// The memory that a queued guard or operation takes in addition to its bytes.
const ITEM_BYTES: usize = 64;

/// A [`Metastore`] in one redb file. While the store is in use, its newest commits are in a
/// write-ahead log beside that file, whose name ends in `.wal`.
///
/// Dropping the store closes it as [`close`](Self::close) does, and blocks until it is closed.
#[derive(nexus_macros::SendSync)]
pub struct RedbMetastore {
    view: Shared,
    barrier: Arc<Barrier>,
    queue: Arc<Queue>,
    counters: Arc<Counters>,
    newest: watch::Receiver<Revision>,
    pub(crate) committer: Arc<CommitterLock>,
    /// `None` if the store runs on a backend that the caller supplied.
    file: Option<RedbConfig>,
    /// `None` in the same case.
    compactor: Option<Arc<tokio::sync::Mutex<Compactor>>>,
    callers_may_flush: AtomicBool,
}

impl RedbMetastore {
    /// Opens the file, or creates it.
    ///
    /// # Errors
    ///
    /// `Unavailable` if another node has the file open or it cannot be read, `Unsupported` if a
    /// newer version wrote it, `Corrupt` if it is damaged.
    pub fn open(config: &RedbConfig) -> Result<Arc<Self>> {
        let (opened, wal, progress) = recover(config)?;
        Self::start(config, progress, opened, Some(wal), Some(config.clone()))
    }

    /// Opens the file like [`open`](Self::open), for a caller that keeps its own log and replays,
    /// in order, every commit that a crash lost. No revisions are skipped, so each replayed commit
    /// gets its original revision. The store keeps no write-ahead log beside the caller's.
    ///
    /// # Errors
    ///
    /// The errors of [`open`](Self::open).
    pub fn open_to_replay(config: &RedbConfig) -> Result<Arc<Self>> {
        let (opened, _, mut progress) = recover(config)?;
        progress.revision = progress.stored;
        Self::start(config, progress, opened, None, Some(config.clone()))
    }

    /// Opens a database on `backend`, or creates it there; `config.path` is not used. The store has
    /// no write-ahead log, so each durable commit is written to the database.
    ///
    /// # Errors
    ///
    /// The errors of [`open`](Self::open).
    pub fn with_backend(config: &RedbConfig, backend: impl StorageBackend) -> Result<Arc<Self>> {
        let opened = open::backend(config, backend)?;
        let progress = Progress::recover(&opened, None)?;
        Self::start(config, progress, opened, None, None)
    }

    /// Works like [`with_backend`](Self::with_backend), and keeps a write-ahead log on `wal`.
    ///
    /// # Errors
    ///
    /// The errors of [`open`](Self::open).
    pub fn with_backends(
        config: &RedbConfig,
        backend: impl StorageBackend,
        wal: impl StorageBackend,
    ) -> Result<Arc<Self>> {
        let opened = open::backend(config, backend)?;
        let wal = WalPlace::Backend(Arc::new(wal));
        let progress = Progress::recover(&opened, Some(&wal))?;
        Self::start(config, progress, opened, Some(wal), None)
    }

    /// Removes a store that is not open: its file, its write-ahead log and any unfinished copy.
    /// Files that do not exist are skipped.
    ///
    /// # Errors
    ///
    /// `Unavailable` if a file cannot be removed.
    pub fn remove(config: &RedbConfig) -> Result<()> {
        open::remove(&config.path)
    }

    /// Leaves every flush to the store's own thread. By default a lone caller flushes on its own
    /// thread, which is faster, but lets a slow disk delay the runtime's other tasks and timers.
    pub fn flush_only_in_background(&self) {
        self.callers_may_flush.store(false, Ordering::Relaxed);
    }

    /// Returns the newest revision that has been flushed since the store was opened, or zero.
    #[must_use]
    pub fn last_flushed(&self) -> Revision {
        self.counters.flushed()
    }

    /// Returns whether the file is being measured or rewritten. Closing the store would waste that
    /// work.
    #[must_use]
    pub fn is_compacting(&self) -> bool {
        self.compactor
            .as_ref()
            .is_some_and(|it| it.try_lock().is_err())
    }

    /// Returns the store's current statistics.
    #[must_use]
    pub fn stats(&self) -> RedbStats {
        let length = |file: &RedbConfig| file.path.metadata().ok().map(|meta| meta.len());
        let file_bytes = self.file.as_ref().and_then(length).unwrap_or(0);
        let bytes = |view: &View| view.memtables().map(Memtable::bytes).sum();
        let memtable_bytes = self.view.read().as_ref().map_or(0, bytes);
        self.counters
            .read(self.queue.len(), memtable_bytes, file_bytes)
    }

    /// Closes the store. It rejects new commits, completes the queued ones, makes everything
    /// durable and closes the file. Reads fail afterwards.
    ///
    /// # Errors
    ///
    /// `Unavailable` if an earlier write failed, in which case some commits may not be durable.
    pub async fn close(&self) -> Result<()> {
        self.queue.close(Closed::Gracefully);
        let mut newest = self.newest.clone();
        while newest.changed().await.is_ok() {}
        if let Some(compactor) = &self.compactor {
            // A compaction keeps the file open until its next step fails.
            drop(compactor.lock().await);
        }
        self.queue.check_closed_gracefully()
    }

    fn start(
        config: &RedbConfig,
        progress: Progress,
        opened: Opened,
        wal: Option<WalPlace>,
        file: Option<RedbConfig>,
    ) -> Result<Arc<Self>> {
        let view = View::new(opened, progress.revision, progress.restoring.clone());
        let view = view.map_err(error::storage)?;
        let view = Arc::new(RwLock::new(Some(view)));
        let queue = Arc::new(Queue::new(config));
        let (barrier, counters) = (Arc::<Barrier>::default(), Arc::<Counters>::default());
        let parts = SharedParts {
            view: view.clone(),
            queue: queue.clone(),
            barrier: barrier.clone(),
            counters: counters.clone(),
        };
        let space = file.is_some().then(|| DiskSpace::new(config));
        let committer = Committer::new(parts, progress, wal, space, config);
        let newest = committer.newest();
        let committer = Arc::new(CommitterLock::new(committer, queue.clone()));
        let served = committer.clone();
        let started = queue.worker.start(move || served.serve());
        started.map_err(|error| error::io(&error))?;
        memory::on_pressure(Arc::<CommitterLock>::downgrade(&committer));
        let compactor = |file| Compactor::new(committer.clone(), queue.clone(), file);
        Ok(Arc::new(Self {
            compactor: file.clone().map(|file| Arc::new(compactor(file).into())),
            view,
            barrier,
            queue,
            counters,
            newest,
            committer,
            file,
            callers_may_flush: AtomicBool::new(true),
        }))
    }

    async fn wait_until(&self, reached: impl Fn(Revision) -> bool) -> Result<Revision> {
        let mut newest = self.newest.clone();
        let seen = newest.wait_for(|revision| reached(*revision)).await;
        Ok(*seen.map_err(|_| self.queue.why_closed())?)
    }

    async fn wait_for(&self, freshness: Freshness) -> Result<()> {
        self.check_whole()?;
        if let Freshness::AtLeast(revision) = freshness
            && *self.newest.borrow() < revision
        {
            self.wait_until(|newest| newest >= revision).await?;
        }
        Ok(())
    }

    /// Calls `see` with a consistent view of the store.
    fn look<T>(&self, see: impl FnOnce(&View) -> T) -> Result<T> {
        self.queue.check_undamaged()?;
        let view = self.view.read();
        let view = view.as_ref().ok_or_else(|| self.queue.why_closed())?;
        match view.restoring {
            Some(_) => Err(Restoring::refusal()),
            None => Ok(see(view)),
        }
    }

    fn failed(&self, error: StorageError) -> Error {
        reading::answer(error, &self.view, &self.queue)
    }

    fn check_whole(&self) -> Result<()> {
        self.look(|_| ())
    }

    async fn lock_compactor(&self) -> Result<Option<OwnedMutexGuard<Compactor>>> {
        self.check_whole()?;
        Ok(match self.compactor.clone() {
            Some(compactor) => Some(compactor.lock_owned().await),
            None => None,
        })
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let done = tokio::task::spawn_blocking(work).await;
        done.map_err(|_| self.queue.why_closed())?
            .inspect_err(|error| {
                // redb reports damage only to the first read that meets it, so it must be recorded now.
                if error.kind() == nexus_kernel::Kind::Corrupt {
                    drop(self.failed(StorageError::Corrupted(error.to_string())));
                }
            })
    }

    async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<T>>) -> Request,
        bytes: usize,
        durability: Durability,
    ) -> Result<T> {
        let (answer, answered) = oneshot::channel();
        self.queue.push(request(answer), bytes).await?;
        let wakes_the_thread = WakeThreadOnDrop(&self.queue);
        if self.queue.is_quiet() && self.may_flush_here() {
            if durability == Durability::Sync {
                // Yield, so that other tasks that are about to commit can queue first and share the
                // flush.
                tokio::task::yield_now().await;
            }
            self.committer.serve_once_if_free();
        }
        drop(wakes_the_thread);
        let lost = |_| self.queue.why_closed().outcome_unknown();
        answered.await.map_err(lost)?
    }

    /// Returns whether a flush may run in the caller's task. A flush blocks a runtime worker, so the
    /// runtime must have more than one.
    fn may_flush_here(&self) -> bool {
        let runtime = tokio::runtime::Handle::try_current();
        self.callers_may_flush.load(Ordering::Relaxed)
            && runtime.is_ok_and(|runtime| runtime.metrics().num_workers() > 1)
    }
}

/// Opens the file, and applies the write-ahead log that a crash has left beside it.
fn recover(config: &RedbConfig) -> Result<(Opened, WalPlace, Progress)> {
    let opened = open::file(config)?;
    let at = |error: Error| error.with("file", config.path.display());
    let real_path = config.path.canonicalize();
    let wal = WalPlace::Beside(real_path.map_err(|cause| at(error::io(&cause)))?);
    let progress = Progress::recover(&opened, Some(&wal)).map_err(at)?;
    Ok((opened, wal, progress))
}

/// A guard that wakes the committer's thread for any requests still queued, even if the caller is
/// cancelled.
struct WakeThreadOnDrop<'a>(&'a Queue);

impl Drop for WakeThreadOnDrop<'_> {
    fn drop(&mut self) {
        self.0.wake();
    }
}

impl Drop for RedbMetastore {
    fn drop(&mut self) {
        self.queue.close(Closed::Gracefully);
        self.queue.worker.join();
    }
}

#[async_trait]
impl Metastore for RedbMetastore {
    fn limits(&self) -> Limits {
        Limits::STANDARD
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        self.limits().check_key(key)?;
        self.wait_for(freshness).await?;
        let found = self.look(|view| view.find(key))?;
        found.resolve(key).map_err(|error| self.failed(error))
    }

    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>> {
        self.limits().check_keys(keys)?;
        self.wait_for(freshness).await?;
        let found: Vec<_> = self.look(|view| keys.iter().map(|key| view.find(key)).collect())?;
        let found = keys.iter().zip(found);
        let values =
            found.map(|(key, found)| found.resolve(key).map_err(|error| self.failed(error)));
        values.collect()
    }

    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page> {
        self.limits().check_scan(&scan)?;
        self.wait_for(freshness).await?;
        let part = self.look(|view| view.part(&scan))?;
        part.page(&scan).map_err(|error| self.failed(error))
    }

    async fn commit(&self, txn: Txn) -> Result<Commit> {
        let bytes = self.limits().check_txn(&txn)?;
        let items = txn.guards.len() + txn.ops.len();
        let (bytes, durability) = (bytes + items * ITEM_BYTES, txn.durability);
        if durability == Durability::Relaxed
            && let Some(verdict) = self.committer.commit_in_memory(&txn, bytes)
        {
            return verdict;
        }
        self.ask(|answer| Request::Commit(txn, answer), bytes, durability)
            .await
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        self.check_whole()?;
        self.wait_until(|newest| newest > after).await
    }

    async fn sync(&self) -> Result<Revision> {
        self.check_whole()?;
        self.ask(Request::Sync, 0, Durability::Sync).await
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        self.barrier.set(barrier);
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        let Some(mut compactor) = self.lock_compactor().await? else {
            return Ok(vec![
                "the freed pages of a metastore on a custom backend are not overwritten".into(),
            ]);
        };
        self.blocking(move || compactor.rewrite()).await?;
        Ok(Vec::new())
    }

    async fn reclaimable_bytes(&self) -> Result<u64> {
        match self.lock_compactor().await? {
            Some(mut compactor) => self.blocking(move || compactor.reclaimable_bytes()).await,
            None => Ok(0),
        }
    }

    async fn compact(&self) -> Result<u64> {
        // A store without commits may begin a restore, whose rows the copy would miss.
        let has_commits = *self.newest.borrow() > Revision::ZERO;
        let Some(compactor) = self.lock_compactor().await?.filter(|_| has_commits) else {
            return Ok(0);
        };
        let mut compaction = self.blocking(|| Compaction::begin(compactor)).await?;
        loop {
            let began = tokio::time::Instant::now();
            compaction = match self
                .blocking(move || Ok((compaction.step()?, compaction)))
                .await?
            {
                (Some(freed), _) => return Ok(freed),
                (None, compaction) => compaction,
            };
            if !compaction.is_catching_up() {
                tokio::time::sleep(began.elapsed()).await;
            }
        }
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        // Flush first, so that a crash cannot take back what the snapshot shows.
        self.sync().await?;
        let most = self.limits().snapshots_max;
        let (added, checks) = self.look(|view| {
            let checks = Arc::downgrade(&view.opened.checks);
            (view.snapshots.add(view.whole(), most), checks)
        })?;
        let (place, revision) = added?;
        let store = (self.view.clone(), self.queue.clone());
        Ok(Arc::new(RedbSnapshot::new(store, checks, place, revision)))
    }

    async fn restore(&self, step: RestoreStep) -> Result<()> {
        let committer = self.committer.clone();
        let taken = tokio::task::spawn_blocking(move || committer.restore(&step)).await;
        let lost = || self.queue.why_closed().outcome_unknown();
        taken
            .map_err(|_| lost())?
            .ok_or_else(|| self.queue.why_closed())?
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        let view = self.view.read();
        let view = view.as_ref().ok_or_else(|| self.queue.why_closed())?;
        Ok(view.restoring.clone())
    }
}
