//! An open file in a mounted zone.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Result, Revision};
use nexus_types::{FileLock, Ino};

use super::table::Entered;
use crate::volume::VolumeFile;

pub(super) struct MountedFile {
    pub(super) file: Arc<dyn VolumeFile>,
    /// The kernel's number for the file.
    pub(super) ino: Ino,
    /// Keeps the zone open.
    pub(super) zone: Arc<Entered>,
}

#[nexus_macros::forward(self.file)]
#[async_trait]
impl VolumeFile for MountedFile {
    fn ino(&self) -> Ino {
        self.ino
    }

    /// Invalidates the kernel's caches itself, because the revision is not one of the outermost zone.
    async fn lock(&self, lock: &FileLock) -> Result<Revision> {
        let revision = self.file.lock(lock).await?;
        if let Err(error) = self.zone.catch_up(revision).await {
            self.file.unlock(lock).await?;
            return Err(error);
        }
        Ok(Revision::ZERO)
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        let (file, _zone) = (Arc::clone(&self.file), Arc::clone(&self.zone));
        drop(self);
        file.close().await
    }

    fn version(&self) -> u64;
    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;
    async fn backing(&self) -> Result<Option<File>>;
    async fn write(&self, offset: Option<u64>, bytes: Bytes) -> Result<()>;
    async fn truncate(&self, size: u64) -> Result<()>;
    async fn flush(&self) -> Result<()>;
    async fn fsync(&self) -> Result<()>;
    async fn unlock(&self, lock: &FileLock) -> Result<bool>;
    async fn lock_in_the_way(&self, lock: &FileLock, wait: Duration) -> Result<Option<FileLock>>;
}
