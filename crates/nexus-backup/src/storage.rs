//! What a backup needs of its destination.

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};

#[async_trait]
pub(crate) trait Storage: Send + Sync + 'static {
    /// Stores an object whole or not at all.
    async fn put(&self, key: &str, bytes: Bytes) -> Result<()>;

    /// `NotFound` if there is no such object.
    async fn get(&self, key: &str) -> Result<Bytes>;

    /// The keys below a folder, at any depth and in any order.
    async fn list(&self, folder: &str) -> Result<Vec<String>>;

    /// A missing object is no error.
    async fn delete(&self, key: &str) -> Result<()>;

    /// Makes all puts and deletes so far durable.
    async fn sync(&self) -> Result<()>;

    /// Runs `work` while nobody else changes the destination.
    async fn exclusively(&self, work: BoxFuture<'_, ()>) -> Result<()>;
}

pub(crate) fn in_use() -> Error {
    Error::conflict("another backup or prune uses this destination; wait until it has ended")
}
