//! The [`DerivedStore`] trait, which stores data that is computed from file contents.

use async_trait::async_trait;
use nexus_kernel::Result;

/// Stores extracted texts, indexes and vectors under the hash of the content that they were
/// computed from. A lost entry can be computed again.
#[async_trait]
pub trait DerivedStore: Send + Sync + 'static {
    /// Returns whether anything has ever been stored.
    fn is_in_use(&self) -> bool;

    /// Returns the data of this kind that was derived from a content.
    async fn get(&self, content: &str, kind: &str) -> Result<Option<Vec<u8>>>;

    /// Stores the data of this kind that was derived from a content.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` when the disk is nearly full.
    async fn put(&self, content: &str, kind: &str, value: Vec<u8>) -> Result<()>;

    /// Returns up to `limit` hashes of contents that have entries, in order, starting after
    /// `after`. The result is empty after the last one.
    async fn contents(&self, after: &str, limit: usize) -> Result<Vec<String>>;

    /// Removes all data derived from these contents, and leaves no trace of it in the store's
    /// files.
    async fn erase(&self, contents: Vec<String>) -> Result<()>;
}
