//! Contents that something outside the zone still needs, such as a backup of its metadata.

use async_trait::async_trait;
use nexus_archive::BlobName;
use nexus_kernel::Result;

/// Asked before a blob that the zone no longer uses is deleted.
#[async_trait]
pub trait RetainedContents: Send + Sync + 'static {
    /// Whether the blob has to stay. A later collection asks again.
    async fn is_needed(&self, blob: BlobName, dry_run: bool) -> Result<bool>;
}
