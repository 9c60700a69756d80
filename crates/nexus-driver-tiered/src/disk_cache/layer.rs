//! The object store that reads another through a [`DiskCache`].

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, ObjectKey, ObjectMeta, ObjectPage, ObjectStore,
    PutOptions, PutOutcome, Result,
};
use nexus_service_api::helpers::read_body;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::{DiskCache, Name};
use crate::config::KEPT_BLOB_BYTES_MAX;

struct Layer {
    /// Counts deletions, so that a download can tell whether its blob may be gone.
    deletions: AtomicU64,
    cache: Arc<DiskCache>,
    id: u128,
    below: Arc<dyn ObjectStore>,
}

impl DiskCache {
    /// Returns `below` with this cache in front of it. Each read checks its copy with `head`, which should
    /// be cheap. Copies are deleted with their blobs, and when the result is dropped.
    #[must_use]
    pub fn over(self: &Arc<Self>, below: Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore> {
        Arc::new(Layer {
            deletions: AtomicU64::new(0),
            cache: Arc::clone(self),
            id: self.entropy.id(),
            below,
        })
    }
}

impl Layer {
    fn name(&self, key: &ObjectKey) -> Name {
        (self.id, key.clone())
    }

    fn fits(&self, meta: &ObjectMeta) -> bool {
        meta.size <= KEPT_BLOB_BYTES_MAX.min(self.cache.config.bytes_max)
    }

    /// Returns `None` if there is no intact copy of the blob's current version.
    async fn read(&self, key: &ObjectKey) -> Option<(ObjectMeta, Bytes)> {
        let copy = self.cache.copies.get(&self.name(key))?;
        let meta = self.below.head(key).await.ok();
        let meta = meta.filter(|meta| *meta == copy.meta)?;
        let is_intact = self.cache.config.is_intact;
        let read = spawn_blocking(move || copy.read(is_intact)).await.ok()?;
        if let Err(error) = &read {
            tracing::warn!(%error, "a copy in the disk cache is unreadable; reading from the bucket");
        } else {
            self.cache.hits.fetch_add(1, Ordering::Relaxed);
        }
        Some((meta, read.ok()?))
    }

    fn emptying(&self) -> impl FnOnce() + use<> {
        let (cache, id) = (Arc::clone(&self.cache), self.id);
        move || cache.forget_all(|name| name.0 == id)
    }
}

impl Drop for Layer {
    fn drop(&mut self) {
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn_blocking(self.emptying());
        }
    }
}

fn part(meta: ObjectMeta, bytes: &Bytes, range: Option<Range<u64>>) -> Result<Blob> {
    let range = meta.select(range)?;
    let body = stream::iter([Ok(bytes.slice(range.start as usize..range.end as usize))]).boxed();
    Ok(Blob { meta, range, body })
}

#[nexus_macros::forward(self.below)]
#[async_trait]
impl ObjectStore for Layer {
    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        if let Some((meta, bytes)) = self.read(key).await {
            return part(meta, &bytes, range);
        }
        if range.is_some() && !self.below.head(key).await.is_ok_and(|it| self.fits(&it)) {
            return self.below.get(key, range).await;
        }
        let deletions = self.deletions.load(Ordering::SeqCst);
        let Blob { meta, body, .. } = match self.below.get(key, None).await? {
            blob if self.fits(&blob.meta) => blob,
            blob if range.is_none() => return Ok(blob),
            _ => return self.below.get(key, range).await,
        };
        let bytes = read_body(body, meta.size as usize).await?;
        let Some(bytes) = bytes.filter(|bytes| bytes.len() as u64 == meta.size) else {
            let message = "an object in the bucket has the wrong size; restore it from a backup";
            return Err(Error::corrupt(message).with("key", key));
        };
        self.cache.keep(self.name(key), meta.clone(), bytes.clone());
        if deletions != self.deletions.load(Ordering::SeqCst) {
            self.cache.copies.remove(&self.name(key));
        }
        part(meta, &bytes, range)
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        let has_copy = self.cache.copies.contains_key(&self.name(key));
        match self.below.get_uncached(key).await? {
            None if has_copy => self.below.get(key, None).await.map(Some),
            blob => Ok(blob),
        }
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let deleted = self.below.delete(key).await;
        self.deletions.fetch_add(1, Ordering::SeqCst);
        self.cache.copies.remove(&self.name(key));
        deleted
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        self.deletions.fetch_add(1, Ordering::SeqCst);
        // An overwrite or a cancelled deletion leaves a copy that is never served.
        _ = spawn_blocking(self.emptying()).await;
        self.below.scrub().await
    }

    fn capabilities(&self) -> Capabilities;
    async fn put(&self, key: &ObjectKey, body: ByteStream, how: PutOptions) -> Result<PutOutcome>;
    async fn copy(&self, from: &ObjectKey, to: &ObjectKey, how: PutOptions) -> Result<PutOutcome>;
    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta>;
    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>>;
    async fn purge(&self, key: &ObjectKey) -> Result<()>;
    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage>;
    async fn sync(&self) -> Result<()>;
}
