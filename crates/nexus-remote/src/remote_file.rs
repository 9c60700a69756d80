//! Implements `VolumeFile` for one open of a remote file by the kernel.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_client::Piece;
use nexus_fuse_engine::VolumeFile;
use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_types::{FileLock, Ino, SetAttributes};
use parking_lot::Mutex;

use crate::file::OpenFile;

/// One open of a remote file. If it is dropped without being closed, it is closed in the
/// background.
pub(crate) struct RemoteFile {
    file: Arc<OpenFile>,
    /// The file's version when it was opened.
    version: u64,
    /// The number of the volume's losses that came before the open or the last `fsync`.
    losses_seen: Mutex<u64>,
    closed: AtomicBool,
}

impl RemoteFile {
    pub(crate) fn new(file: Arc<OpenFile>, version: u64) -> Self {
        let earlier = file.unsynced().losses().count();
        Self {
            file,
            version,
            losses_seen: Mutex::new(earlier),
            closed: AtomicBool::new(false),
        }
    }

    /// Notes that the node created the file at `created`, a moment ago.
    pub(crate) fn note_created(&self, created: Timestamp) {
        self.file.note_created(created);
    }
}

#[nexus_macros::forward(self.file)]
#[async_trait]
impl VolumeFile for RemoteFile {
    fn ino(&self) -> Ino {
        Ino(self.file.ino())
    }

    fn version(&self) -> u64 {
        self.version
    }

    async fn backing(&self) -> Result<Option<File>> {
        Ok(None)
    }

    async fn write(&self, offset: Option<u64>, bytes: Bytes) -> Result<()> {
        let write = match offset {
            Some(offset) => Piece::Put(offset, bytes),
            None => Piece::Append(bytes),
        };
        self.file.write(write).await
    }

    async fn truncate(&self, size: u64) -> Result<()> {
        self.file.resize(size).await
    }

    async fn fsync(&self) -> Result<()> {
        let (unsynced, sync) = (self.file.unsynced(), Box::pin(self.file.fsync()));
        unsynced
            .sync_file(self.ino(), &self.losses_seen, sync)
            .await
    }

    async fn lock(&self, lock: &FileLock) -> Result<Revision> {
        self.file.locks()?.lock(&self.file, lock).await
    }

    async fn unlock(&self, lock: &FileLock) -> Result<bool> {
        self.file.locks()?.unlock(&self.file, lock).await
    }

    async fn lock_in_the_way(&self, lock: &FileLock, wait: Duration) -> Result<Option<FileLock>> {
        self.file.locks()?.in_the_way(&self.file, lock, wait).await
    }

    /// # Cancel safety
    ///
    /// If the future is dropped, closing continues in the background.
    async fn close(self: Arc<Self>) -> Result<()> {
        self.closed.store(true, Ordering::Release);
        let file = Arc::clone(&self.file);
        let closed = tokio::spawn(async move { file.close().await });
        closed.await.unwrap_or_else(|stopped| {
            let error =
                Error::unavailable("closing the file was interrupted; recent writes may be lost");
            Err(error.because(stopped))
        })
    }

    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;
    async fn zero(&self, offset: u64, length: u64) -> Result<()>;
    async fn move_writes_to(&self, successor: &dyn VolumeFile) -> Result<()>;
    async fn set_attributes(&self, set: SetAttributes) -> Result<()>;
    async fn flush(&self) -> Result<()>;
}

impl Drop for RemoteFile {
    fn drop(&mut self) {
        let runtime = tokio::runtime::Handle::try_current();
        if let (false, Ok(runtime)) = (*self.closed.get_mut(), runtime) {
            let file = Arc::clone(&self.file);
            runtime.spawn(async move {
                if let Err(error) = file.close().await {
                    let ino = file.ino();
                    tracing::error!(ino, ?error, "cannot store the data written to a file");
                }
            });
        }
    }
}
