//! The object store that reads another through a [`DiskCache`].

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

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

use super::{CachedFile, DiskCache, Name};
use crate::config::KEPT_BLOB_BYTES_MAX;

struct Layer {
    cache: Arc<DiskCache>,
    id: u128,
    below: Arc<dyn ObjectStore>,
}

impl DiskCache {
    /// Returns `below` with this cache in front of it. All changes must go through the result, whose
    /// copies are deleted when it is dropped.
    #[must_use]
    pub fn over(self: &Arc<Self>, below: Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore> {
        let (cache, id) = (Arc::clone(self), self.entropy.id());
        Arc::new(Layer { cache, id, below })
    }
}

/// Deletes a copy when a change ends, however it ends. A read in progress then keeps no copy either.
struct Changing<'a>(&'a Layer, &'a ObjectKey);

impl Drop for Changing<'_> {
    fn drop(&mut self) {
        self.0.cache.copies.remove(&self.0.name(self.1));
    }
}

impl Layer {
    fn name(&self, key: &ObjectKey) -> Name {
        (self.id, key.clone())
    }

    async fn keep(&self, meta: ObjectMeta, bytes: Bytes) -> Option<CachedFile> {
        let cache = Arc::clone(&self.cache);
        let written = spawn_blocking(move || cache.write(meta, &bytes)).await;
        written.ok()?.unwrap_or_else(|error| {
            let folder = self.cache.config.folder.display();
            tracing::warn!(%error, %folder, "cannot write to the disk cache; check `object_cache`");
            None
        })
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
    async fn put(&self, key: &ObjectKey, body: ByteStream, how: PutOptions) -> Result<PutOutcome> {
        let _changing = Changing(self, key);
        self.below.put(key, body, how).await
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let (copies, name) = (&self.cache.copies, self.name(key));
        let vacant = loop {
            let (meta, read) = match copies.get_value_or_guard_async(&name).await {
                Ok(copy) => (copy.meta.clone(), spawn_blocking(move || copy.read()).await),
                Err(vacant) => break vacant,
            };
            if let Ok(Ok(bytes)) = &read {
                self.cache.hits.fetch_add(1, Ordering::Relaxed);
                return part(meta, bytes, range);
            }
            tracing::warn!(error = ?read, "a copy in the disk cache is unreadable; reading from the bucket");
            copies.remove(&name);
        };
        let Blob { meta, body, .. } = match self.below.get(key, None).await? {
            blob if blob.meta.size <= KEPT_BLOB_BYTES_MAX => blob,
            _ if range.is_some() => return self.below.get(key, range).await,
            blob => return Ok(blob),
        };
        let bytes = read_body(body, meta.size as usize).await?;
        let Some(bytes) = bytes.filter(|bytes| bytes.len() as u64 == meta.size) else {
            let message = "an object in the bucket has the wrong size; restore it from a backup";
            return Err(Error::corrupt(message).with("key", key));
        };
        if let Some(copy) = self.keep(meta.clone(), bytes.clone()).await {
            // This fails if the blob was changed meanwhile.
            _ = vacant.insert(Arc::new(copy));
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
        let _changing = Changing(self, key);
        self.below.delete(key).await
    }

    async fn copy(&self, from: &ObjectKey, to: &ObjectKey, how: PutOptions) -> Result<PutOutcome> {
        let _changing = Changing(self, to);
        self.below.copy(from, to, how).await
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        // A deletion that was cancelled may have taken effect after the blob was read again.
        _ = spawn_blocking(self.emptying()).await;
        self.below.scrub().await
    }

    fn capabilities(&self) -> Capabilities;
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
