//! Keeps the blobs of shared zones in a bucket. A shared zone is one that several nodes serve in
//! turn, in a Raft cluster or on a database.
//!
//! Each blob is one object, and the zone's own metastore holds the index. Three rules make the
//! requests of a deposed leader harmless, however late they arrive:
//!
//! 1. Every upload has a new name, so it overwrites nothing.
//! 2. A name enters the index at most once, after its upload, and only in the epoch of that upload.
//! 3. An object is deleted only after a commit has shown that its name is not in the index and can
//!    no longer enter it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_kernel::{Kind, Metastore, ObjectKey, ObjectStore, Op, Result};
use nexus_service_api::{Clock, Entropy};
use nexus_store_api::{KeyLocks, Managed, Metric, metrics};
use tokio::sync::{Mutex, OnceCell};

mod background;
mod epoch;
mod error;
mod index;
mod objects;
mod recovery;
mod store;
mod sweep;

use background::Background;
use epoch::Epoch;
use index::Index;
use objects::Objects;
pub use recovery::{HasZone, RecoveryWindow};
use store::SharedStore;

/// How long a new leader waits for a bucket that is already in use, before it serves without it.
const OPEN_WITHIN: Duration = Duration::from_secs(3);

type Connect = dyn Fn() -> BoxFuture<'static, Result<Arc<dyn ObjectStore>>> + Send + Sync;

/// The settings and dependencies of a [`SharedBucket`].
pub struct SharedConfig {
    /// Identifies the server, the bucket and the prefix. It must be the same on all nodes.
    pub location: String,
    /// Connects to the bucket. It is called on first use, and again until it succeeds.
    pub connect: Box<Connect>,
    /// Whether to accept a zone's own prefix although it is ahead of the index, or has moved.
    pub adopt: bool,
    /// Whether the unknown objects in an adopted prefix are protected from deletion.
    pub keep_adopted: bool,
    /// Returns the operation that makes earlier versions refuse the zone, or `None` if the
    /// metastore holds no zone yet.
    pub raise_format: fn(&dyn Metastore) -> BoxFuture<'_, Result<Option<Op>>>,
    /// Returns false if a blob is damaged.
    pub is_intact: fn(&ObjectKey, &[u8]) -> bool,
    /// The clock for modification times and the schedule of sweeps. Safety does not depend on it.
    pub clock: Arc<dyn Clock>,
    /// The source of object names.
    pub entropy: Arc<dyn Entropy>,
}

/// One node's access to the bucket prefix that holds the blobs of all shared zones.
#[derive(nexus_macros::SendSync)]
pub struct SharedBucket {
    config: SharedConfig,
    recovery: Option<RecoveryWindow>,
    connected: OnceCell<Arc<dyn ObjectStore>>,
    /// The root zone, while this node may change it.
    root: parking_lot::Mutex<Weak<Zone>>,
    counts: Counts,
}

#[derive(Default)]
struct Counts {
    uploads: AtomicU64,
    uploaded_bytes: AtomicU64,
    reads: AtomicU64,
    failures: AtomicU64,
    moved: AtomicU64,
    orphans: AtomicU64,
}

/// The state of one open zone.
#[derive(nexus_macros::SendSync)]
struct Zone {
    bucket: Arc<SharedBucket>,
    objects: Objects,
    index: Index,
    /// The store that held the blobs before the bucket did.
    old: Arc<dyn ObjectStore>,
    /// Cleared once `old` is known to be empty.
    has_old: AtomicBool,
    /// Set until the metastore is known to hold a zone. Until then, one may be imported into it.
    is_new: AtomicBool,
    is_read_only: bool,
    /// Distinguishes this opening of the zone from all others.
    token: String,
    epoch: Mutex<Option<Arc<Epoch>>>,
    locks: KeyLocks,
}

impl SharedBucket {
    /// Creates the handle without contacting the bucket.
    #[must_use]
    pub fn new(config: SharedConfig) -> Arc<Self> {
        Self::with_recovery(config, None)
    }

    /// Like [`new`](Self::new), for zones whose metastore can be restored to an earlier time.
    #[must_use]
    pub fn with_recovery(config: SharedConfig, recovery: Option<RecoveryWindow>) -> Arc<Self> {
        Arc::new(Self {
            config,
            recovery,
            connected: OnceCell::new(),
            root: parking_lot::Mutex::default(),
            counts: Counts::default(),
        })
    }

    /// Opens the object store of the zone `id`, which is empty for the root zone. The caller must
    /// keep `rows` alive. The blobs in `old` stay readable, and are moved to the bucket until the
    /// returned driver is closed or dropped.
    ///
    /// # Errors
    ///
    /// `Conflict` if the zone's blobs are in another bucket, or the prefix has another owner.
    /// `Unavailable` if the root zone has never used the bucket and cannot reach it.
    #[nexus_macros::compile_once]
    pub async fn open(
        self: Arc<Self>,
        id: &str,
        rows: &Arc<dyn Metastore>,
        old: Arc<dyn ObjectStore>,
        is_read_only: bool,
    ) -> Result<(Arc<dyn ObjectStore>, Arc<dyn Managed>)> {
        let zone = Arc::new(self.zone(id, rows, old, is_read_only));
        let (exists, is_root) = (zone.exists().await?, id.is_empty());
        let is_bound = exists && zone.check_location().await?;
        if is_root && !is_read_only {
            zone.open_root(exists, is_bound).await?;
            *self.root.lock() = Arc::downgrade(&zone);
        } else if !is_read_only
            && (is_bound && self.config.adopt || exists && zone.may_have_lost_binding())
        {
            zone.epoch().await?;
        }
        let background: Arc<dyn Managed> = Arc::new(Background::start(&zone));
        let store: Arc<dyn ObjectStore> = Arc::new(SharedStore(zone));
        Ok((store, background))
    }

    /// Deletes the objects of a zone whose destruction is committed, after any recovery window.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the bucket cannot be reached, or another node has taken over the prefix.
    #[nexus_macros::compile_once]
    pub async fn erase(self: Arc<Self>, id: &str) -> Result<()> {
        let root = self.root.lock().upgrade();
        if let Some(root) = root {
            root.check_writer(&*root.epoch().await?).await?;
        }
        match self.window() {
            Some(_) => recovery::retire(&self, id).await,
            None => sweep::destroy(&self, id).await,
        }
    }

    /// Returns this node's counters, for all zones together.
    #[must_use]
    pub fn metrics(&self) -> Vec<Metric> {
        let counts = &self.counts;
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        metrics! {
            "shared_bucket_uploads" = Total(read(&counts.uploads)), "Blobs that this node stored in the bucket";
            "shared_bucket_uploaded_bytes" = Total(read(&counts.uploaded_bytes)), "Bytes that this node stored in the bucket";
            "shared_bucket_reads" = Total(read(&counts.reads)), "Blobs that this node read from the bucket";
            "shared_bucket_failures" = Total(read(&counts.failures)), "Requests to the bucket that failed after all retries";
            "shared_bucket_moved" = Total(read(&counts.moved)), "Blobs moved to the bucket from the disks or the database";
            "shared_bucket_orphans" = Total(read(&counts.orphans)), "Unused objects that sweeps deleted";
        }
    }

    fn zone(
        self: &Arc<Self>,
        id: &str,
        rows: &Arc<dyn Metastore>,
        old: Arc<dyn ObjectStore>,
        is_read_only: bool,
    ) -> Zone {
        Zone {
            bucket: Arc::clone(self),
            objects: Objects::of(self, id),
            index: Index::new(rows),
            old,
            has_old: AtomicBool::new(true),
            is_new: AtomicBool::new(true),
            is_read_only,
            token: self.random(),
            epoch: Mutex::default(),
            locks: KeyLocks::default(),
        }
    }

    fn random(&self) -> String {
        format!("{:032x}", self.config.entropy.id())
    }
}

impl Zone {
    /// Claims the prefix at once, so that wrong settings stop a node before it serves.
    async fn open_root(&self, exists: bool, is_bound: bool) -> Result<()> {
        // An import needs a metastore without commits, so a new zone claims in the background.
        if !exists {
            return self.check_vacant().await;
        }
        if !is_bound {
            return self.epoch().await.map(drop);
        }
        match tokio::time::timeout(OPEN_WITHIN, self.epoch()).await {
            Ok(Err(error)) if error.kind() != Kind::Unavailable => Err(error),
            // An outage of the bucket must not stop each node that becomes the leader. The
            // background task retries, and logs the reason.
            _ => Ok(()),
        }
    }

    /// Returns whether the metastore holds a complete zone.
    async fn exists(&self) -> Result<bool> {
        if self.is_new.load(Ordering::Acquire) {
            if self.is_importing().await? || self.format().await?.is_none() {
                return Ok(false);
            }
            self.is_new.store(false, Ordering::Release);
        }
        Ok(true)
    }

    /// Returns whether an import is filling the metastore, which then refuses all use of the index.
    async fn is_importing(&self) -> Result<bool> {
        Ok(self.is_new.load(Ordering::Acquire) && self.index.rows()?.restoring().await?.is_some())
    }

    async fn format(&self) -> Result<Option<Op>> {
        (self.bucket.config.raise_format)(&*self.index.rows()?).await
    }

    /// Returns the old store, unless it is known to be empty.
    fn old(&self) -> Option<&dyn ObjectStore> {
        self.has_old.load(Ordering::Acquire).then_some(&*self.old)
    }
}

fn count(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}

#[cfg(test)]
mod tests;
