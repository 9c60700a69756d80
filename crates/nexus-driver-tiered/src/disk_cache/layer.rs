//! The object store that reads another through a [`DiskCache`].

use std::fs::File;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, ObjectKey, ObjectMeta, ObjectPage, ObjectStore,
    PutOptions, PutOutcome, Result,
};
use nexus_service_api::helpers::read_body;
use nexus_store_api::KeyLocks;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::{CachedFile, DiskCache, Name};
use crate::config::KEPT_BLOB_BYTES_MAX;

struct Layer {
    this: Weak<Self>,
    /// A key is locked while its copy is written.
    writing: KeyLocks,
    cache: Arc<DiskCache>,
    id: u128,
    below: Arc<dyn ObjectStore>,
}

impl DiskCache {
    /// Returns `below` with this cache in front of it. Each read checks its copy with `head`, which should
    /// be cheap. Copies are deleted with their blobs, and when the result is dropped.
    #[must_use]
    pub fn over(self: &Arc<Self>, below: Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore> {
        Arc::<Layer>::new_cyclic(|this| Layer {
            this: this.clone(),
            writing: KeyLocks::default(),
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

    async fn copy_of(&self, key: &ObjectKey) -> Option<Arc<CachedFile>> {
        let _written = self.writing.take(key.as_str()).await;
        self.cache.copies.get(&self.name(key))
    }

    /// Returns `None` if there is no intact copy of this version of a blob.
    async fn read(&self, meta: &ObjectMeta) -> Option<Bytes> {
        let copy = self.copy_of(&meta.key).await;
        let copy = copy.filter(|copy| copy.meta == *meta)?;
        let read = spawn_blocking(move || copy.read()).await.ok()?;
        if let Err(error) = &read {
            tracing::warn!(%error, "a copy in the disk cache is unreadable; reading from the bucket");
        } else {
            self.cache.hits.fetch_add(1, Ordering::Relaxed);
        }
        read.ok()
    }

    async fn keep(self: Arc<Self>, meta: ObjectMeta, bytes: Bytes) {
        let (cache, owned, name) = (Arc::clone(&self.cache), meta.clone(), self.name(&meta.key));
        match spawn_blocking(move || cache.write(owned, &bytes)).await {
            Ok(Ok(Some(copy))) => self.cache.copies.insert(name.clone(), Arc::new(copy)),
            Ok(Err(error)) => {
                let folder = self.cache.config.folder.display();
                tracing::warn!(%error, %folder, "cannot write to the disk cache; check `object_cache`");
            }
            _ => {}
        }
        // The blob may have been erased during the download.
        if self.below.head(&meta.key).await.is_err() {
            self.cache.copies.remove(&name);
        }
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
        let meta = match self.below.head(key).await {
            Ok(meta) if meta.size <= KEPT_BLOB_BYTES_MAX.min(self.cache.config.bytes_max) => meta,
            _ => return self.below.get(key, range).await,
        };
        if let Some(bytes) = self.read(&meta).await {
            return part(meta, &bytes, range);
        }
        let Blob { meta, body, .. } = self.below.get(key, None).await?;
        let bytes = read_body(body, meta.size as usize).await?;
        let Some(bytes) = bytes.filter(|bytes| bytes.len() as u64 == meta.size) else {
            let message = "an object in the bucket has the wrong size; restore it from a backup";
            return Err(Error::corrupt(message).with("key", key));
        };
        let turn = Arc::clone(&self.cache.writers).try_acquire_owned();
        if let (Some(this), Ok(turn)) = (self.this.upgrade(), turn) {
            let held = (turn, self.writing.take(key.as_str()).await);
            tokio::spawn(this.keep(meta.clone(), bytes.clone()).map(|()| drop(held)));
        }
        part(meta, &bytes, range)
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        let has_copy = self.copy_of(key).await.is_some();
        match self.below.get_uncached(key).await? {
            None if has_copy => self.below.get(key, None).await.map(Some),
            blob => Ok(blob),
        }
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let deleted = self.below.delete(key).await;
        self.cache.copies.remove(&self.name(key));
        deleted
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        // An overwrite or a cancelled deletion leaves a copy that is never served.
        _ = spawn_blocking(self.emptying()).await;
        self.below.scrub().await
    }

    fn capabilities(&self) -> Capabilities;
    async fn put(&self, key: &ObjectKey, body: ByteStream, how: PutOptions) -> Result<PutOutcome>;
    async fn copy(&self, from: &ObjectKey, to: &ObjectKey, how: PutOptions) -> Result<PutOutcome>;
    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta>;
    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>>;
    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage>;
    async fn sync(&self) -> Result<()>;
}
