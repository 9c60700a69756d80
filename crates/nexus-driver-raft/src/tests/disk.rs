//! Simulated in-memory stores that record every change and track which changes have been flushed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_kernel::{
    ByteStream, Commit, Durability, Error, FlushBarrier, Freshness, KeyRange, Limits, Metastore,
    MetastoreSnapshot, ObjectKey, ObjectStore, Page, PutOptions, PutOutcome, RestoreStep,
    Restoring, Result, Revision, Scan, Txn, Value,
};
use nexus_service_api::SystemClock;
use nexus_testkit::object_store::{Layer, Layered};
use parking_lot::Mutex;

use super::world::SharedRng;
use crate::{Disk, ZoneDisk};

/// The state that all stores on one simulated disk share.
#[derive(Clone)]
pub(super) struct Drive {
    pub(super) chance: SharedRng,
    /// If set, the next flush fails.
    pub(super) fails: Arc<AtomicBool>,
    /// If set, a flush reports success without making anything durable.
    pub(super) lies: bool,
    /// If set, flushes never finish.
    pub(super) hangs: Arc<AtomicBool>,
}

struct History<T>(Mutex<(Vec<T>, usize)>);

impl<T: Clone> History<T> {
    fn new() -> Self {
        Self(Mutex::new((Vec::new(), 0)))
    }

    fn note(&self, step: T) -> usize {
        let mut history = self.0.lock();
        history.0.push(step);
        history.0.len()
    }

    fn len(&self) -> usize {
        self.0.lock().0.len()
    }

    async fn flush(&self, steps: usize, drive: &Drive) -> Result<()> {
        drive.chance.delay().await;
        if drive.hangs.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        if drive.fails.swap(false, Ordering::Relaxed) {
            return Err(Error::unavailable("the flush fails on purpose"));
        }
        let mut history = self.0.lock();
        history.1 = history.1.max(if drive.lies { steps.min(1) } else { steps });
        Ok(())
    }

    /// Returns the flushed steps, and a random prefix of the others up to step `most`.
    fn after_crash(&self, drive: &Drive, most: Option<usize>) -> Vec<T> {
        let (steps, durable) = &*self.0.lock();
        let more = if let Some(most) = most {
            drive.chance.below(most.saturating_sub(*durable) + 1)
        } else {
            0
        };
        steps[..durable + more].to_vec()
    }
}

#[derive(Clone)]
enum Step {
    Commit(Txn),
    Restore(RestoreStep),
}

pub(super) struct Rows {
    store: MemoryMetastore,
    history: History<Step>,
    flushed: Mutex<Option<Revision>>,
    /// How many steps the barrier has allowed to reach the disk.
    cleared: AtomicUsize,
    /// If set, every read of a row fails.
    pub(super) is_damaged: AtomicBool,
    /// If set, a relaxed commit never waits for a flush.
    pub(super) is_lazy: AtomicBool,
    barrier: Mutex<Option<Arc<dyn FlushBarrier>>>,
    drive: Drive,
}

impl Rows {
    pub(super) fn new(drive: &Drive) -> Self {
        Self {
            store: MemoryMetastore::new(),
            history: History::new(),
            flushed: Mutex::default(),
            cleared: AtomicUsize::new(0),
            is_damaged: AtomicBool::new(false),
            is_lazy: AtomicBool::new(false),
            barrier: Mutex::default(),
            drive: drive.clone(),
        }
    }

    async fn flush(&self) -> Result<()> {
        let (steps, barrier) = (self.history.len(), self.barrier.lock().clone());
        if let Some(barrier) = barrier.filter(|barrier| !barrier.is_clean()) {
            barrier.flush().await?;
        }
        self.cleared.fetch_max(steps, Ordering::Relaxed);
        self.history.flush(steps, &self.drive).await
    }

    pub(super) async fn after_crash(&self) -> Self {
        let (rows, has_barrier) = (Self::new(&self.drive), self.barrier.lock().is_some());
        let most = match has_barrier {
            true => self
                .drive
                .chance
                .tears_writes()
                .then(|| self.cleared.load(Ordering::Relaxed)),
            false => Some(self.history.len()),
        };
        for step in self.history.after_crash(&self.drive, most) {
            let kept = rows.history.note(step.clone());
            rows.history.0.lock().1 = kept;
            match step {
                Step::Commit(txn) => drop(rows.store.commit(txn).await.unwrap()),
                Step::Restore(step) => rows.store.restore(step).await.unwrap(),
            }
        }
        rows
    }
}

#[async_trait]
impl Metastore for Rows {
    fn limits(&self) -> Limits {
        self.store.limits()
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        match self.is_damaged.load(Ordering::Relaxed) {
            true => Err(Error::corrupt("the read fails on purpose")),
            false => self.store.get(key, freshness).await,
        }
    }

    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>> {
        self.store.get_many(keys, freshness).await
    }

    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page> {
        self.store.scan(scan, freshness).await
    }

    async fn commit(&self, txn: Txn) -> Result<Commit> {
        let commit = self.store.commit(txn.clone()).await?;
        let flushes = txn.durability == Durability::Sync
            || !self.is_lazy.load(Ordering::Relaxed) && self.drive.chance.one_in(20);
        let steps = self.history.note(Step::Commit(txn));
        if self.barrier.lock().as_ref().is_some_and(|it| it.is_clean()) {
            self.cleared.fetch_max(steps, Ordering::Relaxed);
        }
        if flushes {
            self.flush().await?;
            if let Commit::Applied(revision) = commit {
                *self.flushed.lock() = Some(revision);
            }
        }
        Ok(commit)
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        self.store.changed(after).await
    }

    async fn sync(&self) -> Result<Revision> {
        self.flush().await?;
        self.store.sync().await
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        *self.barrier.lock() = Some(barrier);
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        self.store.snapshot().await
    }

    async fn restore(&self, step: RestoreStep) -> Result<()> {
        self.store.restore(step.clone()).await?;
        self.history.note(Step::Restore(step));
        self.flush().await
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        self.store.restoring().await
    }
}

struct Blobs {
    store: Arc<dyn ObjectStore>,
    /// Puts, and without a content deletes.
    history: History<(ObjectKey, Option<(Bytes, PutOptions)>)>,
    drive: Drive,
}

impl Blobs {
    /// Returns the changes that survive a crash. Those of different blobs reach the disk in any order.
    fn after_crash(&self) -> Vec<(ObjectKey, Option<(Bytes, PutOptions)>)> {
        if !self.drive.chance.tears_writes() {
            return self
                .history
                .after_crash(&self.drive, Some(self.history.len()));
        }
        let ((mut kept, durable), mut torn) = (self.history.0.lock().clone(), Vec::new());
        for step in kept.split_off(durable) {
            match torn.contains(&step.0) || self.drive.chance.one_in(3) {
                true => torn.push(step.0),
                false => kept.push(step),
            }
        }
        kept
    }
}

pub(super) fn body(data: Bytes) -> ByteStream {
    stream::iter([Ok(data)]).boxed()
}

#[async_trait]
impl Layer for Blobs {
    fn below(&self) -> &Arc<dyn ObjectStore> {
        &self.store
    }

    async fn put(&self, key: &ObjectKey, data: ByteStream, how: PutOptions) -> Result<PutOutcome> {
        let data = Bytes::from(data.try_collect::<Vec<_>>().await?.concat());
        self.history.note((key.clone(), Some((data.clone(), how))));
        self.store.put(key, body(data), how).await
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        self.history.note((key.clone(), None));
        self.store.delete(key).await
    }

    async fn sync(&self) -> Result<()> {
        self.history.flush(self.history.len(), &self.drive).await
    }
}

/// Rows of the root zone whose keys begin so list the others.
pub(super) const LISTED: &str = "zones/";

pub(super) struct TestDisk {
    pub(super) drive: Drive,
    log: Arc<Rows>,
    zones: Mutex<BTreeMap<String, Arc<TestZone>>>,
}

pub(super) struct TestZone {
    states: Mutex<BTreeMap<u64, Arc<Rows>>>,
    blobs: Arc<Layered<Blobs>>,
    pub(super) is_open: AtomicBool,
}

impl TestDisk {
    pub(super) fn new(drive: Drive) -> Self {
        Self {
            log: Arc::new(Rows::new(&drive)),
            zones: Mutex::default(),
            drive,
        }
    }

    pub(super) async fn after_crash(&self) -> Self {
        let mut disk = Self::new(self.drive.clone());
        disk.log = Arc::new(self.log.after_crash().await);
        let zones = self.zones.lock().clone();
        for (id, zone) in zones {
            disk.zones
                .get_mut()
                .insert(id, Arc::new(zone.after_crash().await));
        }
        disk
    }

    pub(super) fn zone(&self, id: &str) -> Option<Arc<TestZone>> {
        self.zones.lock().get(id).cloned()
    }
}

impl TestZone {
    fn new(drive: &Drive) -> Self {
        let blobs = Blobs {
            store: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
            history: History::new(),
            drive: drive.clone(),
        };
        Self {
            states: Mutex::default(),
            blobs: Arc::new(Layered(blobs)),
            is_open: AtomicBool::new(false),
        }
    }

    async fn after_crash(&self) -> Self {
        let drive = &self.blobs.0.drive;
        let (mut zone, states) = (Self::new(drive), self.states.lock().clone());
        for (generation, rows) in states {
            zone.states
                .get_mut()
                .insert(generation, Arc::new(rows.after_crash().await));
        }
        let blobs = &zone.blobs.0;
        for (key, put) in self.blobs.0.after_crash() {
            match put {
                Some((data, how)) => drop(blobs.put(&key, body(data), how).await.unwrap()),
                None => drop(blobs.delete(&key).await.unwrap()),
            }
        }
        let kept = blobs.history.len();
        blobs.history.0.lock().1 = kept;
        zone
    }

    pub(super) fn lose_rows(&self) {
        self.states.lock().clear();
    }

    /// The rows that are in use, of a node that has caught up; and how many snapshots it has installed.
    pub(super) fn state(&self) -> Option<(u64, Arc<Rows>)> {
        self.states.lock().clone().pop_first()
    }
}

#[async_trait]
impl Disk for TestDisk {
    fn log(&self) -> Arc<dyn Metastore> {
        self.log.clone()
    }

    async fn open(&self, zone: &str) -> Result<Arc<dyn ZoneDisk>> {
        let mut zones = self.zones.lock();
        let zone = zones
            .entry(zone.into())
            .or_insert_with(|| Arc::new(TestZone::new(&self.drive)));
        zone.is_open.store(true, Ordering::Relaxed);
        Ok(zone.clone())
    }

    async fn close(&self, zone: &str) -> Result<()> {
        self.zone(zone)
            .inspect(|zone| zone.is_open.store(false, Ordering::Relaxed));
        Ok(())
    }

    async fn erase(&self, zone: &str) -> Result<()> {
        self.zones.lock().remove(zone);
        Ok(())
    }

    async fn listed_zones(&self, root: &dyn Metastore) -> Result<Vec<String>> {
        let page = root
            .scan(
                Scan::forward(KeyRange::prefix(LISTED), 10_000),
                Freshness::Local,
            )
            .await?;
        let ids = page
            .entries
            .iter()
            .map(|row| String::from_utf8_lossy(&row.key[LISTED.len()..]));
        Ok(ids.map(Into::into).collect())
    }

    fn is_intact(&self, _: &str, content: &[u8]) -> bool {
        content != b"damaged"
    }
}

#[async_trait]
impl ZoneDisk for TestZone {
    fn objects(&self) -> Arc<dyn ObjectStore> {
        self.blobs.clone()
    }

    fn has_room(&self) -> bool {
        true
    }

    async fn open_state(&self, generation: u64) -> Result<Arc<dyn Metastore>> {
        let new = || Arc::new(Rows::new(&self.blobs.0.drive));
        Ok(self
            .states
            .lock()
            .entry(generation)
            .or_insert_with(new)
            .clone())
    }

    async fn durable_revision(&self, generation: u64) -> Option<Revision> {
        *self.states.lock().get(&generation)?.flushed.lock()
    }

    async fn close_state(&self, generation: u64) -> Result<()> {
        let rows = self.states.lock()[&generation].clone();
        rows.flush().await.unwrap_err();
        let durable = Arc::new(rows.after_crash().await);
        self.states.lock().insert(generation, durable);
        Ok(())
    }

    async fn discard_state(&self, generation: u64) -> Result<()> {
        self.states.lock().remove(&generation);
        Ok(())
    }
}
