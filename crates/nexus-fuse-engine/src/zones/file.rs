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

#[async_trait]
impl VolumeFile for MountedFile {
    fn ino(&self) -> Ino {
        self.ino
    }

    fn version(&self) -> u64 {
        self.file.version()
    }

    async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        self.file.read(offset, length).await
    }

    async fn backing(&self) -> Result<Option<File>> {
        self.file.backing().await
    }

    async fn write(&self, offset: Option<u64>, bytes: Bytes) -> Result<()> {
        self.file.write(offset, bytes).await
    }

    async fn truncate(&self, size: u64) -> Result<()> {
        self.file.truncate(size).await
    }

    async fn flush(&self) -> Result<()> {
        self.file.flush().await
    }

    async fn fsync(&self) -> Result<()> {
        self.file.fsync().await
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

    async fn unlock(&self, lock: &FileLock) -> Result<bool> {
        self.file.unlock(lock).await
    }

    async fn lock_in_the_way(&self, lock: &FileLock, wait: Duration) -> Result<Option<FileLock>> {
        self.file.lock_in_the_way(lock, wait).await
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        let (file, _zone) = (Arc::clone(&self.file), Arc::clone(&self.zone));
        drop(self);
        file.close().await
    }
}
