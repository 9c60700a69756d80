//! The `Storage` trait: the object operations and the lock that a backup destination must provide.

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};

#[async_trait]
pub(crate) trait Storage: Send + Sync + 'static {
    /// Stores an object atomically.
    async fn put(&self, key: &str, bytes: Bytes) -> Result<()>;

    /// Reads an object. Fails with `NotFound` if the object does not exist.
    async fn get(&self, key: &str) -> Result<Bytes>;

    /// Lists the object keys under a prefix, recursively and in no particular order.
    async fn list(&self, folder: &str) -> Result<Vec<String>>;

    /// Deletes an object. Succeeds if the object does not exist.
    async fn delete(&self, key: &str) -> Result<()>;

    /// Makes all earlier puts and deletes durable.
    async fn sync(&self) -> Result<()>;

    /// Runs `work` while holding the destination's exclusive lock.
    async fn exclusively(&self, work: BoxFuture<'_, ()>) -> Result<()>;
}

pub(crate) fn in_use() -> Error {
    Error::conflict("another backup or prune is using this destination; wait until it has finished")
}
