//! [`TieredStore`], the public interface of the tiered store, and the state that its tasks share.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Metastore, ObjectKey, ObjectMeta, ObjectPage, ObjectStore,
    PutOptions, PutOutcome, Result,
};
use nexus_macros::compile_once;
use nexus_service_api::{Clock, Entropy};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::backlog::Backlog;
use crate::config::{Acknowledge, TieredConfig};
use crate::error::{missing, read_only};
use crate::fencing::OwnerState;
use crate::index::Index;
use crate::local_cache::{LocalCache, RemovalBarrier, has_name};
use crate::owner::{self, OwnerCheck, Verdict};
use crate::{sweeper, uploads};

/// An object store that keeps blobs in packs in a remote store, and recently used blobs in a local
/// cache.
pub struct TieredStore {
    core: Arc<Core>,
    tasks: Vec<JoinHandle<()>>,
}

/// The store's activity since it was opened, and the contents of its local cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TieredStats {
    /// The number of blobs that are waiting for upload.
    pub waiting_blobs: u64,
    /// The total size of the blobs that are waiting for upload.
    pub waiting_bytes: u64,
    /// The total size of the uploaded blobs that are also in the local cache.
    pub kept_bytes: u64,
    /// The number of packs uploaded.
    pub packs: u64,
    /// The total size of the packs uploaded.
    pub packs_bytes: u64,
    /// The number of reads served from the local cache.
    pub near_reads: u64,
    /// The number of reads served from the remote store.
    pub far_reads: u64,
    /// The total size of the adopted packs that are [protected](TieredConfig::keep_adopted).
    pub protected_bytes: u64,
}

#[derive(nexus_macros::SendSync)]
pub(crate) struct Core {
    pub(crate) near: Arc<dyn ObjectStore>,
    pub(crate) far: Arc<dyn ObjectStore>,
    pub(crate) index: Index,
    pub(crate) config: TieredConfig,
    pub(crate) owner_state: OwnerState,
    pub(crate) backlog: Arc<Backlog>,
    pub(crate) local_cache: LocalCache,
    pub(crate) removals: Arc<RemovalBarrier>,
    /// The names of obsolete blobs in the local cache whose deletion failed and must be retried.
    pub(crate) leftovers: Mutex<Vec<ObjectKey>>,
    pub(crate) uploads: Arc<Semaphore>,
    /// Held while a pack is added to the index.
    pub(crate) indexing: tokio::sync::Mutex<()>,
    pub(crate) counters: Counters,
    pub(crate) numbers: AtomicU64,
    pub(crate) clock: Arc<dyn Clock>,
}

#[derive(Default)]
pub(crate) struct Counters {
    packs: AtomicU64,
    packs_bytes: AtomicU64,
    near_reads: AtomicU64,
    far_reads: AtomicU64,
    has_failing_uploads: AtomicBool,
}

impl Counters {
    pub(crate) fn uploaded(&self, bytes: u64) {
        self.packs.fetch_add(1, Ordering::Relaxed);
        self.packs_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn note_attempt(&self, upload: &Result<()>) {
        self.has_failing_uploads
            .store(upload.is_err(), Ordering::Relaxed);
    }

    pub(crate) fn count_local_read(&self) {
        self.near_reads.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_remote_read(&self) {
        self.far_reads.fetch_add(1, Ordering::Relaxed);
    }
}

#[compile_once]
impl TieredStore {
    /// Opens the store. `near` is the local cache and `rows` holds the index; nothing else may use
    /// them. In the remote store, `far`, it uses only `packs/`, `owners/` and `nexus-store`.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if another node owns `far` or if `rows` is a stale copy, `Corrupt` if
    /// `far` lacks the data that this node stored there, and any error of the three stores.
    pub async fn open(
        near: Arc<dyn ObjectStore>,
        far: Arc<dyn ObjectStore>,
        rows: Arc<dyn Metastore>,
        config: TieredConfig,
        (clock, entropy): (Arc<dyn Clock>, &dyn Entropy),
    ) -> Result<Self> {
        let removals = Arc::new(RemovalBarrier::new(Arc::clone(&near)));
        rows.set_barrier(removals.clone());
        let mut core = Core {
            owner_state: OwnerState::default(),
            near,
            removals,
            far,
            index: Index::new(rows),
            backlog: Arc::new(Backlog::new(config.enough_bytes())),
            local_cache: LocalCache::new(config.kept_bytes_max),
            leftovers: Mutex::default(),
            uploads: Arc::new(Semaphore::new(config.uploads_max.max(1))),
            indexing: tokio::sync::Mutex::default(),
            counters: Counters::default(),
            numbers: AtomicU64::new(0),
            config,
            clock,
        };
        core.recover(entropy).await?;
        let core = Arc::new(core);
        let tasks = match core.config.read_only {
            true => Vec::new(),
            false => vec![
                tokio::spawn(uploads::run(Arc::clone(&core))),
                tokio::spawn(sweeper::run(Arc::clone(&core))),
            ],
        };
        Ok(Self { core, tasks })
    }

    /// Returns whether the index in `rows` owns the remote store `far`. Neither is modified.
    ///
    /// # Errors
    ///
    /// Returns any error of the two stores.
    pub async fn owns(
        far: &dyn ObjectStore,
        rows: Arc<dyn Metastore>,
        config: &TieredConfig,
    ) -> Result<bool> {
        let survey = OwnerCheck::of(far, &Index::new(rows), config).await?;
        Ok(matches!(survey.verdict, Verdict::Own))
    }

    /// Deletes every object in `far`, including those that no tiered store wrote. No store may be
    /// open on `far`.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if an index other than the one in `rows` owns `far` and
    /// [`TieredConfig::adopt`] is not set, `Unsupported` if `config` is read-only, and any error of
    /// the two stores.
    pub async fn erase(
        far: &dyn ObjectStore,
        rows: Arc<dyn Metastore>,
        config: &TieredConfig,
    ) -> Result<()> {
        match OwnerCheck::of(far, &Index::new(rows), config)
            .await?
            .verdict
        {
            _ if config.read_only => Err(read_only()),
            Verdict::Foreign(refusal) if !config.adopt => Err(refusal),
            _ => owner::erase(far).await,
        }
    }

    /// Checks in the remote store that this store is still its owner.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if another node has taken over the remote store, `Unsupported` if this
    /// store is read-only, and any error of the remote store.
    pub async fn check_owner(&self) -> Result<()> {
        self.core.check_owner().await
    }

    /// Checks ownership like [`check_owner`](Self::check_owner), but only if the last check found
    /// another owner.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`check_owner`](Self::check_owner).
    pub async fn check_not_superseded(&self) -> Result<()> {
        let is_superseded = *self.core.owner_state.is_superseded.borrow();
        match is_superseded {
            true => self.core.check_owner().await,
            false => Ok(()),
        }
    }

    /// Waits until the remote store has every blob that was put earlier, regardless of the
    /// [`Acknowledge`] setting.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if no upload makes progress for [`TieredConfig::patience`].
    pub async fn upload_all(&self) -> Result<()> {
        self.core
            .uploaded(self.core.backlog.request_all_uploads())
            .await
    }

    /// Returns whether the latest attempt at an upload has failed.
    #[must_use]
    pub fn has_failing_uploads(&self) -> bool {
        self.core
            .counters
            .has_failing_uploads
            .load(Ordering::Relaxed)
    }

    /// Returns the store's counters and current sizes.
    #[must_use]
    pub fn stats(&self) -> TieredStats {
        let (blobs, bytes) = self.core.backlog.size();
        let counters = &self.core.counters;
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        TieredStats {
            waiting_blobs: blobs as u64,
            waiting_bytes: bytes,
            kept_bytes: self.core.local_cache.bytes(),
            packs: count(&counters.packs),
            packs_bytes: count(&counters.packs_bytes),
            near_reads: count(&counters.near_reads),
            far_reads: count(&counters.far_reads),
            protected_bytes: self.core.owner_state.protected_bytes,
        }
    }

    /// Makes all acknowledged changes durable and stops the store. Blobs that are still waiting for
    /// upload are uploaded after the next start.
    ///
    /// # Errors
    ///
    /// Returns any error of the underlying stores.
    pub async fn close(&self) -> Result<()> {
        let uploads = &self.core.uploads;
        let all = u32::try_from(self.core.config.uploads_max.max(1)).unwrap_or(u32::MAX);
        // Let the uploads in progress finish, except after a takeover, when they never will.
        let idle = tokio::time::timeout(self.core.config.patience, uploads.acquire_many(all));
        let mut is_superseded = self.core.owner_state.is_superseded.subscribe();
        tokio::select! {
            _ = idle => {}
            _ = is_superseded.wait_for(|is| *is) => {}
        }
        uploads.close();
        self.tasks.iter().for_each(JoinHandle::abort);
        self.core.near.sync().await?;
        self.core.write_final_record().await?;
        self.core.index.sync().await
    }
}

#[cfg(test)]
impl TieredStore {
    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.core
    }
}

impl Drop for TieredStore {
    fn drop(&mut self) {
        self.core.uploads.close();
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Core {
    pub(crate) fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns whether a blob in the backlog counts as durable only after it is uploaded.
    pub(crate) fn needs_upload(&self, key: &ObjectKey) -> bool {
        self.config.acknowledge == Acknowledge::Far || !has_name(key)
    }
}

#[nexus_macros::forward(self.core)]
#[async_trait]
impl ObjectStore for TieredStore {
    fn capabilities(&self) -> Capabilities {
        let (near, far) = (self.core.near.capabilities(), self.core.far.capabilities());
        Capabilities {
            server_side_copy: false,
            blob_bytes_max: near.blob_bytes_max.min(far.blob_bytes_max),
            durable: match self.core.config.acknowledge {
                Acknowledge::Far => far.durable,
                Acknowledge::Near => near.durable && far.durable,
            },
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        self.core.store(key, body, options).await
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        self.core.open(key, range).await
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        self.core.open_remote(key).await
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        let found = self.core.find(key).await?;
        let stored = found.ok_or_else(|| missing(key))?;
        Ok(stored.meta(key))
    }

    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        let waiting = self.core.backlog.find(key);
        match waiting.or_else(|| self.core.local_cache.find(key)) {
            Some(stored) => self.core.near.local_file(&stored.name(key)).await,
            None => Ok(None),
        }
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let after = after.map(ObjectKey::as_str);
        let wanted = limit.saturating_add(1);
        let mut blobs = self.core.backlog.list(prefix, after, wanted);
        blobs.extend(self.core.list_packed(prefix, after, wanted).await?);
        // If a key is in both lists, the backlog's entry is newer. The stable sort keeps it first.
        blobs.sort_by(|(one, _), (other, _)| one.cmp(other));
        blobs.dedup_by(|(one, _), (other, _)| one == other);
        let more = blobs.len() > limit;
        let objects = blobs.iter().take(limit);
        Ok(ObjectPage {
            objects: objects.map(|(key, stored)| stored.meta(key)).collect(),
            more,
        })
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool>;
    async fn scrub(&self) -> Result<Vec<String>>;
    async fn sync(&self) -> Result<()>;
}
