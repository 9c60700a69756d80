//! Online migration of blobs from one object store to another.

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Durability, Kind, ObjectKey, ObjectMeta, ObjectPage,
    ObjectStore, PutMode, PutOptions, PutOutcome, Result,
};
use tokio::sync::RwLock;
use tokio::task::JoinHandle;

use crate::error::moved_wrong;

const PAGE: usize = 1_000;
/// The pause before the move resumes after a failure.
const PAUSE: Duration = Duration::from_secs(30);

/// An object store that combines an old store and a new store. New blobs are written to the new
/// store, and a background task moves the existing blobs there.
pub struct MovingStore {
    stores: Arc<Stores>,
    moving: JoinHandle<()>,
}

struct Stores {
    from: Arc<dyn ObjectStore>,
    to: Arc<dyn ObjectStore>,
    /// Held exclusively while a blob is being moved, and shared by deletes.
    moving: RwLock<()>,
    moved: AtomicU64,
    moved_bytes: AtomicU64,
    done: AtomicBool,
}

/// The progress of a move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moved {
    /// The number of blobs moved since the store was started.
    pub blobs: u64,
    /// The total size of the blobs moved.
    pub bytes: u64,
    /// Whether the old store is now empty.
    pub all: bool,
}

impl MovingStore {
    /// Starts moving the blobs in `from` to `to`.
    #[must_use]
    pub fn start(from: Arc<dyn ObjectStore>, to: Arc<dyn ObjectStore>) -> Self {
        let stores = Arc::new(Stores {
            from,
            to,
            moving: RwLock::default(),
            moved: AtomicU64::default(),
            moved_bytes: AtomicU64::default(),
            done: AtomicBool::default(),
        });
        let mover = Arc::clone(&stores);
        let moving = tokio::spawn(async move {
            while let Err(failure) = mover.move_all().await {
                tracing::warn!(%failure, "could not move contents to the new store; they are served from the old \
                     store until a retry succeeds");
                tokio::time::sleep(PAUSE).await;
            }
            let blobs = mover.moved.load(Ordering::Relaxed);
            tracing::info!(
                blobs,
                "all contents are in the new store; this applies only to the root zone, so keep the old store if it has a folder `zones`"
            );
        });
        Self { stores, moving }
    }

    /// Returns the progress of the move.
    #[must_use]
    pub fn moved(&self) -> Moved {
        let stores = &self.stores;
        Moved {
            blobs: stores.moved.load(Ordering::Relaxed),
            bytes: stores.moved_bytes.load(Ordering::Relaxed),
            all: stores.done.load(Ordering::Relaxed),
        }
    }

    /// Stops the move. The remaining blobs are moved after the next start.
    pub fn stop(&self) {
        self.moving.abort();
    }
}

impl Drop for MovingStore {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Stores {
    async fn move_all(&self) -> Result<()> {
        let mut after = None;
        loop {
            let page = self.from.list("", after.as_ref(), PAGE).await?;
            for blob in &page.objects {
                self.move_one(&blob.key).await?;
            }
            match page.objects.last().filter(|_| page.more) {
                Some(last) => after = Some(last.key.clone()),
                None => break,
            }
        }
        self.from.sync().await?;
        self.done.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Moves one blob. After copying it, deletes the original only if the copy reads back with the
    /// same checksum.
    async fn move_one(&self, key: &ObjectKey) -> Result<()> {
        let _alone = self.moving.write().await;
        let blob = match self.from.get(key, None).await {
            Err(error) if error.kind() == Kind::NotFound => return Ok(()),
            blob => blob?,
        };
        let size = blob.meta.size;
        let options = PutOptions {
            mode: PutMode::IfAbsent,
            durability: Durability::Sync,
        };
        if let PutOutcome::Stored { .. } = self.to.put(key, blob.body, options).await? {
            let (was, is) = (self.from.get(key, None), self.to.get(key, None));
            if checksum(was.await?.body).await? != checksum(is.await?.body).await? {
                self.to.delete(key).await?;
                return Err(moved_wrong(key));
            }
        }
        self.from.delete(key).await?;
        self.moved.fetch_add(1, Ordering::Relaxed);
        self.moved_bytes.fetch_add(size, Ordering::Relaxed);
        Ok(())
    }

    /// Tries the new store, then the old store, and then the new store again, because the blob may
    /// have moved meanwhile.
    async fn find<T, F>(&self, lookup: impl Fn(Arc<dyn ObjectStore>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        for store in [&self.to, &self.from] {
            match lookup(Arc::clone(store)).await {
                Err(error) if error.kind() == Kind::NotFound => {}
                found => return found,
            }
        }
        lookup(Arc::clone(&self.to)).await
    }
}

/// Merges the same page of two stores. A key that both have is reported as in `new`.
pub(crate) fn merge_pages(old: ObjectPage, new: ObjectPage, limit: usize) -> ObjectPage {
    // Stop at the end of any truncated page, because that store may have further keys that sort
    // earlier.
    let ends = [&old, &new].into_iter().filter(|page| page.more);
    let end = ends
        .filter_map(|page| page.objects.last())
        .map(|last| last.key.clone())
        .min();
    let mut objects = BTreeMap::new();
    for object in old.objects.into_iter().chain(new.objects) {
        objects.insert(object.key.clone(), object);
    }
    let known = |object: &ObjectMeta| end.as_ref().is_none_or(|end| object.key <= *end);
    let all = objects.len();
    let objects: Vec<_> = objects.into_values().filter(known).take(limit).collect();
    ObjectPage {
        more: end.is_some() || objects.len() < all,
        objects,
    }
}

async fn checksum(mut body: ByteStream) -> Result<(u64, u32)> {
    let (mut length, mut checksum) = (0, crc32fast::Hasher::new());
    while let Some(piece) = body.try_next().await? {
        length += piece.len() as u64;
        checksum.update(&piece);
    }
    Ok((length, checksum.finalize()))
}

#[async_trait]
impl ObjectStore for MovingStore {
    fn capabilities(&self) -> Capabilities {
        let (from, to) = (
            self.stores.from.capabilities(),
            self.stores.to.capabilities(),
        );
        Capabilities {
            server_side_copy: false,
            blob_bytes_max: to.blob_bytes_max,
            durable: from.durable && to.durable,
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let stores = &self.stores;
        match stores.from.head(key).await {
            Ok(_) if options.mode == PutMode::IfAbsent => {
                if options.durability == Durability::Sync {
                    stores.from.sync().await?;
                }
                return Ok(PutOutcome::AlreadyExists);
            }
            // Move the blob before replacing it, so that the key is in only one store.
            Ok(_) => stores.move_one(key).await?,
            Err(error) if error.kind() == Kind::NotFound => {}
            Err(error) => return Err(error),
        }
        stores.to.put(key, body, options).await
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let lookup = |store: Arc<dyn ObjectStore>| {
            let range = range.clone();
            async move { store.get(key, range).await }
        };
        self.stores.find(lookup).await
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        let lookup = |store: Arc<dyn ObjectStore>| async move { store.head(key).await };
        self.stores.find(lookup).await
    }

    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        for store in [&self.stores.to, &self.stores.from] {
            if let Some(file) = store.local_file(key).await? {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let _shared = self.stores.moving.read().await;
        let old = self.stores.from.delete(key).await?;
        Ok(self.stores.to.delete(key).await? || old)
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        // List the old store first, so that a blob that moves meanwhile appears in at least one
        // listing.
        let old = self.stores.from.list(prefix, after, limit).await?;
        let new = self.stores.to.list(prefix, after, limit).await?;
        Ok(merge_pages(old, new, limit))
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        let from = self.stores.from.scrub().await?;
        Ok([from, self.stores.to.scrub().await?].concat())
    }

    async fn sync(&self) -> Result<()> {
        self.stores.from.sync().await?;
        self.stores.to.sync().await
    }
}

#[cfg(test)]
mod tests;
