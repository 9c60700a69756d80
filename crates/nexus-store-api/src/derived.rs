//! The store of what was worked out of contents.

use async_trait::async_trait;
use nexus_kernel::Result;

/// Texts, indexes and vectors by the hash of the content they were made of. Losing one costs the time to make it again.
#[async_trait]
pub trait DerivedStore: Send + Sync + 'static {
    /// Whether anything was ever put in.
    fn is_in_use(&self) -> bool;

    /// What of this kind was made of a content.
    async fn get(&self, content: &str, kind: &str) -> Result<Option<Vec<u8>>>;

    /// Keeps it.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` when the disk is nearly full.
    async fn put(&self, content: &str, kind: &str, value: Vec<u8>) -> Result<()>;

    /// The next contents of which something is kept, in order; none after the last.
    async fn contents(&self, after: &str, limit: usize) -> Result<Vec<String>>;

    /// Removes all that was made of these contents, and leaves nothing of it in its files.
    async fn erase(&self, contents: Vec<String>) -> Result<()>;
}
