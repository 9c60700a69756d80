//! Lets a component outside the zone, such as a backup of its metadata, prevent the deletion of
//! contents that it still needs.

use async_trait::async_trait;
use nexus_archive::BlobName;
use nexus_kernel::Result;

/// A check that garbage collection makes before it deletes a blob that the zone no longer uses.
#[async_trait]
pub trait RetainedContents: Send + Sync + 'static {
    /// Returns whether the blob must be kept. If so, a later collection checks again.
    async fn is_needed(&self, blob: BlobName, dry_run: bool) -> Result<bool>;

    /// Returns whether there may be backups, which an erasure must then mention.
    async fn has_backups(&self) -> Result<bool> {
        Ok(true)
    }
}
