//! [`LocalObjectStore`], the public interface of the local object store.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use futures::TryStreamExt;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Durability, Error, ObjectKey, ObjectMeta, ObjectPage,
    ObjectStore, PutMode, PutOptions, PutOutcome, Result,
};
use nexus_resources::disk::Claim;
use nexus_service_api::Clock;

use crate::body::{self, blocking};
use crate::config::LocalConfig;
use crate::core::Core;
use crate::disk::{Disk, RealDisk};
use crate::error::Failure;
use crate::queue::{Change, Content, Done, Queue};
use crate::staging::{StagedFile, Stager};
use crate::stats::LocalStats;
use crate::{checkpoint, listing, recovery};

#[cfg(test)]
mod tests;

/// An object store in a folder on the local disk.
///
/// A put whose future is dropped after its body has ended may still be applied, and so may a
/// dropped delete. Neither is applied after a later put of the same key has returned.
pub struct LocalObjectStore {
    core: Arc<Core>,
    queue: Arc<Queue>,
    clock: Arc<dyn Clock>,
}

impl LocalObjectStore {
    /// Opens the store, creating it if necessary, and locks it against other processes. `clock`
    /// supplies the modification times of blobs. This call blocks; after an unclean shutdown, it
    /// blocks until the write-ahead log has been read.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if another process has the store open, `InvalidArgument` if the
    /// settings are inconsistent, and `Corrupt` or `Unsupported` if the write-ahead log cannot be
    /// read.
    pub fn open(config: LocalConfig, clock: Arc<dyn Clock>) -> Result<Self> {
        Self::open_with_reserve(config, clock, 0)
    }

    /// Opens the store like [`open`](Self::open), and keeps `reserve` bytes of the disk free. Puts
    /// that would use the reserve fail with `LimitExceeded`. This leaves space for deletions, and
    /// for other components that need to free space on the same disk.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub fn open_with_reserve(
        mut config: LocalConfig,
        clock: Arc<dyn Clock>,
        reserve: u64,
    ) -> Result<Self> {
        config.check()?;
        let disk = RealDisk::open(&config.root)?;
        // The file of a relaxed blob stays open until it is flushed.
        config.relaxed_blobs_max = config.relaxed_blobs_max.min(disk.files_open_max());
        Self::open_on(Arc::new(disk), config, clock, reserve)
    }

    /// Returns whether the store in `root` is open or still closing, in this or another process.
    #[must_use]
    pub fn is_locked(root: &Path) -> bool {
        RealDisk::is_locked(root)
    }

    /// Opens the store on a simulated disk. `config.root` is ignored.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    #[cfg(feature = "simulated-disk")]
    pub fn open_simulated(
        disk: crate::SimDisk,
        config: LocalConfig,
        clock: Arc<dyn Clock>,
    ) -> Result<Self> {
        config.check()?;
        Self::open_on(Arc::new(disk), config, clock, 0)
    }

    pub(crate) fn open_on(
        disk: Arc<dyn Disk>,
        config: LocalConfig,
        clock: Arc<dyn Clock>,
        reserve: u64,
    ) -> Result<Self> {
        let queue = Arc::new(Queue::new(config.queue_bytes_max));
        let (core, mut journal) = recovery::open(config, disk, reserve)?;
        let (from, checkpoints) = (Arc::clone(&queue), Arc::clone(&core));
        journal.schedule_backlog(&queue);
        let started = queue.worker.start(move || journal.run(&from));
        let started = started.and_then(|()| {
            core.backlog
                .worker
                .start(move || checkpoint::run(&checkpoints))
        });
        started.map_err(|cause| {
            Error::limit("cannot start a thread for the object store; raise the limit on threads")
                .because(cause)
        })?;
        Ok(Self { core, queue, clock })
    }

    /// Returns the folder of the store.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.core.config.root
    }

    /// Makes the store free the preallocated space of its write-ahead log when it is dropped. Opening
    /// it again then needs free disk space.
    pub fn shrink_when_closed(&self) {
        self.core.shrinks.store(true, Ordering::Relaxed);
    }

    /// Makes all changes durable, and moves every blob from the write-ahead log to its own file.
    /// This happens automatically when the store is idle and when it is dropped.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`ObjectStore::sync`]. A failure loses no data, because the blobs
    /// stay in the write-ahead log.
    pub async fn checkpoint(&self) -> Result<()> {
        self.empty_journal(Change::Rotate).await
    }

    async fn empty_journal(&self, rotation: Change) -> Result<()> {
        self.sync().await?;
        self.queue.submit(rotation, false).await?;
        let core = Arc::clone(&self.core);
        Ok(blocking(move || core.backlog.wait_until_empty()).await?)
    }

    /// Returns the store's counters and current backlog.
    #[must_use]
    pub fn stats(&self) -> LocalStats {
        let counters = &self.core.counters;
        let (unflushed_blobs, unflushed_bytes) = self.core.overlay.read().unlogged_size();
        LocalStats {
            journal_bytes: counters.journal_bytes.get(),
            journal_records: counters.journal_records.get(),
            journal_flushes: counters.journal_flushes.get(),
            checkpoints: counters.checkpoints.get(),
            segments_behind: self.core.backlog.len() as u64,
            unflushed_blobs: unflushed_blobs as u64,
            unflushed_bytes,
        }
    }

    /// Claims space for new contents. If there is none, it first frees the space of the write-ahead
    /// log, which also applies pending deletions.
    async fn claim(&self, bytes: usize) -> Result<Claim, Failure> {
        if let Ok(claim) = self.core.room.claim(bytes as u64) {
            return Ok(claim);
        }
        self.core.segments.lock().give_back_spares();
        let core = Arc::clone(&self.core);
        if self.queue.submit(Change::Rotate, false).await.is_ok() {
            // A failed checkpoint is treated as lack of space, which the check below reports.
            drop(blocking(move || core.backlog.wait_until_empty()).await);
        }
        self.core.room.claim(bytes as u64)
    }

    async fn flush(&self) -> Result<(), Failure> {
        if self.core.is_durable() {
            return Ok(());
        }
        let core = Arc::clone(&self.core);
        let staged = blocking(move || core.flush_staged()).await?;
        self.queue.submit(Change::Log { staged }, true).await?;
        Ok(())
    }

    /// Returns the outcome of a put whose key already exists. A durable put flushes first, so that
    /// the existing blob is durable.
    async fn taken(&self, options: PutOptions) -> Result<PutOutcome> {
        if options.durability == Durability::Sync {
            self.flush().await?;
        }
        Ok(PutOutcome::AlreadyExists)
    }

    async fn put_journaled(
        &self,
        key: &ObjectKey,
        content: Content,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        // The blob is written twice. The log and the checkpoint claim the space when they need it.
        drop(self.claim(2 * content.size).await?);
        let size = content.size as u64;
        let change = Change::Put {
            key: key.clone(),
            content,
            modified: self.clock.now(),
            mode: options.mode,
        };
        self.submit_put(change, size, options).await
    }

    async fn put_staged(
        &self,
        key: &ObjectKey,
        start: Content,
        rest: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let durable = options.durability == Durability::Sync;
        let file = self.stage(start, rest, durable).await?;
        let size = file.size;
        let change = Change::Place {
            key: key.clone(),
            file,
            mode: options.mode,
        };
        let outcome = self.submit_put(change, size, options).await?;
        let (blobs, bytes) = self.core.overlay.read().unlogged_size();
        let config = &self.core.config;
        if !durable && (blobs > config.relaxed_blobs_max || bytes > config.relaxed_bytes_max) {
            self.flush().await?;
        } else if !durable {
            self.core.flush_early(size, self.clock.now());
        }
        Ok(outcome)
    }

    /// Writes a body to a staged file, which is not yet visible as a blob.
    async fn stage(
        &self,
        mut content: Content,
        mut rest: ByteStream,
        durable: bool,
    ) -> Result<StagedFile> {
        const WRITE_BYTES_MIN: usize = 1 << 20;
        let modified = self.clock.now();
        let mut stager: Option<Stager> = None;
        loop {
            // Reading one piece ahead lets a body of one piece be staged in a single step.
            let mut next = rest.try_next().await?;
            while let Some(piece) = next.take_if(|_| content.size < WRITE_BYTES_MIN) {
                content.push(piece);
                next = rest.try_next().await?;
            }
            let (last, written) = (next.is_none(), std::mem::take(&mut content));
            next.into_iter().for_each(|piece| content.push(piece));
            let claim = self.claim(written.size).await?;
            let core = Arc::clone(&self.core);
            let (now, done) = blocking(move || {
                let _claim = claim;
                let mut stager =
                    stager.map_or_else(|| Stager::create(core, modified, durable), Ok)?;
                stager.write(&written)?;
                if last {
                    return Ok((None, Some(stager.finish()?)));
                }
                Ok((Some(stager), None))
            })
            .await?;
            stager = now;
            if let Some(file) = done {
                return Ok(file);
            }
        }
    }

    async fn submit_put(
        &self,
        change: Change,
        size: u64,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let durable = options.durability == Durability::Sync;
        match self.queue.submit(change, durable).await? {
            Done::Taken { unlogged: true } => self.taken(options).await,
            Done::Taken { unlogged: false } => Ok(PutOutcome::AlreadyExists),
            _ => Ok(PutOutcome::Stored { size }),
        }
    }
}

#[async_trait]
impl ObjectStore for LocalObjectStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            server_side_copy: false,
            blob_bytes_max: i64::MAX as u64,
            durable: true,
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        mut body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        // The order matters: a delete that finishes before the first check is visible to the
        // second.
        if options.mode == PutMode::IfAbsent
            && !self.queue.is_deleting(key)
            && self.core.exists(key)?
        {
            return self.taken(options).await;
        }
        let journaled_bytes_max = match options.durability {
            Durability::Sync => self.core.config.journal_blob_bytes_max,
            Durability::Relaxed => self.core.config.relaxed_journal_blob_bytes_max,
        };
        let mut content = Content::default();
        while let Some(piece) = body.try_next().await? {
            content.push(piece);
            if content.size > journaled_bytes_max {
                return self.put_staged(key, content, body, options).await;
            }
        }
        self.put_journaled(key, content, options).await
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let opened = self.core.open(key).map_err(|failure| about(key, failure))?;
        body::read(opened, range).await
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        self.core.head(key).map_err(|failure| about(key, failure))
    }

    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        let found = self.core.local_file(key);
        found.map_err(|failure| about(key, failure))
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let change = Change::Delete {
            key: key.clone(),
            modified: self.clock.now(),
        };
        let done = self.queue.submit(change, false).await;
        let done = done.map_err(|failure| about(key, failure))?;
        Ok(done == Done::Deleted { existed: true })
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let (prefix, after) = (prefix.to_owned(), after.cloned());
        let core = Arc::clone(&self.core);
        Ok(blocking(move || listing::list(&core, &prefix, after.as_ref(), limit)).await?)
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        self.empty_journal(Change::Renew).await?;
        Ok(Vec::new())
    }

    async fn sync(&self) -> Result<()> {
        Ok(self.flush().await?)
    }
}

impl Drop for LocalObjectStore {
    /// Shuts down cleanly: applies the queued changes and checkpoints the write-ahead log.
    fn drop(&mut self) {
        self.core.flusher.join();
        self.queue.close();
        self.queue.worker.join();
        self.core.backlog.close();
        self.core.backlog.worker.join();
        if self.core.shrinks.load(Ordering::Relaxed) {
            self.core.segments.lock().give_back_spares();
        }
    }
}

fn about(key: &ObjectKey, failure: Failure) -> Error {
    Error::from(failure).with("key", key)
}
