//! An object store wrapper that lets a test override some methods and forward the rest.

use std::fs::File;
use std::ops::{Deref, Range};
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutOptions,
    PutOutcome, Result,
};

/// Overrides for the methods of an object store. By default, each method forwards to the inner
/// store.
#[async_trait]
pub trait Layer: Send + Sync + 'static {
    /// Returns the inner store.
    fn below(&self) -> &Arc<dyn ObjectStore>;

    /// Runs before each asynchronous call that [`Layered`] forwards.
    async fn before(&self) {}

    /// Stores a blob.
    async fn put(&self, key: &ObjectKey, body: ByteStream, how: PutOptions) -> Result<PutOutcome> {
        self.below().put(key, body, how).await
    }

    /// Opens a blob for reading.
    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        self.below().get(key, range).await
    }

    /// Opens the local file that holds a blob, if there is one.
    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        self.below().local_file(key).await
    }

    /// Deletes a blob.
    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        self.below().delete(key).await
    }

    /// Makes earlier writes durable.
    async fn sync(&self) -> Result<()> {
        self.below().sync().await
    }
}

/// An adapter that implements `ObjectStore` for a [`Layer`].
pub struct Layered<L>(pub L);

impl<L> Deref for Layered<L> {
    type Target = L;

    fn deref(&self) -> &L {
        &self.0
    }
}

#[async_trait]
impl<L: Layer> ObjectStore for Layered<L> {
    fn capabilities(&self) -> Capabilities {
        self.0.below().capabilities()
    }

    async fn put(&self, key: &ObjectKey, body: ByteStream, how: PutOptions) -> Result<PutOutcome> {
        self.0.before().await;
        self.0.put(key, body, how).await
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        self.0.before().await;
        self.0.get(key, range).await
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        self.0.before().await;
        self.0.below().get_uncached(key).await
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        self.0.before().await;
        self.0.below().head(key).await
    }

    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        self.0.before().await;
        self.0.local_file(key).await
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        self.0.before().await;
        self.0.delete(key).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        self.0.before().await;
        self.0.below().list(prefix, after, limit).await
    }

    async fn copy(&self, from: &ObjectKey, to: &ObjectKey, how: PutOptions) -> Result<PutOutcome> {
        self.0.before().await;
        self.0.below().copy(from, to, how).await
    }

    async fn sync(&self) -> Result<()> {
        self.0.before().await;
        self.0.sync().await
    }
}
