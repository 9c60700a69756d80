//! An open file of a [`WriteBehindVolume`](super::WriteBehindVolume). Whatever others may rely on,
//! such as an `fsync` or an unlock, comes after the queued changes.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_fuse_engine::VolumeFile;
use nexus_kernel::{Result, Revision};
use nexus_types::{FileLock, Ino, SetAttributes};
use parking_lot::Mutex;

use super::draft::Draft;
use super::state::Behind;

pub(super) struct BehindFile {
    behind: Arc<Behind>,
    inner: Inner,
    /// The number of the volume's losses that came before the open or the last `fsync` of a draft.
    losses_seen: Mutex<u64>,
    /// Whether the file was truncated on open and not written since. That alone is committed only at
    /// the final close, because a shell closes a duplicate of the descriptor before it writes.
    is_only_truncated: AtomicBool,
    is_closed: AtomicBool,
}

enum Inner {
    Draft(Arc<Draft>),
    OnNode {
        file: Arc<dyn VolumeFile>,
        writes: bool,
    },
}

impl BehindFile {
    pub(super) fn of_draft(behind: Arc<Behind>, draft: Arc<Draft>) -> Self {
        Self::new(behind, Inner::Draft(draft))
    }

    pub(super) fn on_node(behind: Arc<Behind>, file: Arc<dyn VolumeFile>, writes: bool) -> Self {
        Self::new(behind, Inner::OnNode { file, writes })
    }

    /// Notes whether the file was truncated on open.
    pub(super) fn truncated(mut self, is_truncated: bool) -> Self {
        *self.is_only_truncated.get_mut() = is_truncated;
        self
    }

    fn new(behind: Arc<Behind>, inner: Inner) -> Self {
        let earlier = behind.remote.shared().unsynced.losses().count();
        Self {
            behind,
            inner,
            losses_seen: Mutex::new(earlier),
            is_only_truncated: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Returns the file as it is open on the node.
    async fn remote(&self) -> Result<Arc<dyn VolumeFile>> {
        match &self.inner {
            Inner::Draft(draft) => draft.on_node().await,
            Inner::OnNode { file, .. } => Ok(Arc::clone(file)),
        }
    }
}

#[async_trait]
impl VolumeFile for BehindFile {
    fn ino(&self) -> Ino {
        match &self.inner {
            Inner::Draft(draft) => draft.ino(),
            Inner::OnNode { file, .. } => file.ino(),
        }
    }

    fn version(&self) -> u64 {
        match &self.inner {
            Inner::Draft(_) => 1,
            Inner::OnNode { file, .. } => file.version(),
        }
    }

    async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        match &self.inner {
            Inner::Draft(draft) => draft.read(offset, length).await,
            Inner::OnNode { file, .. } => file.read(offset, length).await,
        }
    }

    async fn backing(&self) -> Result<Option<File>> {
        Ok(None)
    }

    async fn write(&self, offset: Option<u64>, bytes: Bytes) -> Result<()> {
        self.is_only_truncated.store(false, Ordering::Release);
        match &self.inner {
            Inner::Draft(draft) => draft.write(offset, bytes).await,
            Inner::OnNode { file, .. } => file.write(offset, bytes).await,
        }
    }

    async fn truncate(&self, size: u64) -> Result<()> {
        self.is_only_truncated.store(false, Ordering::Release);
        self.remote().await?.truncate(size).await
    }

    async fn zero(&self, offset: u64, length: u64) -> Result<()> {
        self.is_only_truncated.store(false, Ordering::Release);
        let file = self.remote().await?;
        // This commits a version, which must follow the queued changes.
        self.behind.drain().await;
        file.zero(offset, length).await
    }

    async fn flush(&self) -> Result<()> {
        match &self.inner {
            Inner::Draft(draft) => draft.flush().await,
            Inner::OnNode { writes: false, .. } => Ok(()),
            Inner::OnNode { .. } if self.is_only_truncated.load(Ordering::Acquire) => Ok(()),
            Inner::OnNode { file, .. } => {
                self.behind.drain().await;
                file.flush().await
            }
        }
    }

    async fn fsync(&self) -> Result<()> {
        match &self.inner {
            Inner::Draft(draft) => {
                let flushed = draft.flush().await;
                self.behind.drain().await;
                let unsynced = &self.behind.remote.shared().unsynced;
                let sync = Box::pin(unsynced.sync());
                let synced = unsynced.sync_file(self.ino(), &self.losses_seen, sync);
                synced.await.and(flushed)
            }
            Inner::OnNode { file, .. } => {
                self.behind.drain().await;
                file.fsync().await
            }
        }
    }

    async fn lock(&self, lock: &FileLock) -> Result<Revision> {
        let file = self.remote().await?;
        // Changing a lock from exclusive to shared lets others in.
        self.behind.drain().await;
        file.lock(lock).await
    }

    async fn unlock(&self, lock: &FileLock) -> Result<bool> {
        let file = self.remote().await?;
        self.behind.drain().await;
        let flushed = file.flush().await;
        flushed.and(file.unlock(lock).await)
    }

    async fn lock_in_the_way(&self, lock: &FileLock, wait: Duration) -> Result<Option<FileLock>> {
        self.remote().await?.lock_in_the_way(lock, wait).await
    }

    async fn move_writes_to(&self, successor: &dyn VolumeFile) -> Result<()> {
        self.remote().await?.move_writes_to(successor).await
    }

    async fn set_attributes(&self, set: SetAttributes) -> Result<()> {
        self.remote().await?.set_attributes(set).await
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        let closed = match &self.inner {
            Inner::Draft(draft) => draft.close().await,
            Inner::OnNode { file, .. } => Arc::clone(file).close().await,
        };
        self.is_closed.store(true, Ordering::Release);
        closed
    }
}

impl Drop for BehindFile {
    fn drop(&mut self) {
        let runtime = tokio::runtime::Handle::try_current();
        if let (Inner::Draft(draft), false, Ok(runtime)) =
            (&self.inner, *self.is_closed.get_mut(), runtime)
        {
            let draft = Arc::clone(draft);
            runtime.spawn(async move {
                if let Err(error) = draft.close().await {
                    tracing::error!(
                        ino = draft.ino().0,
                        ?error,
                        "cannot store the data written to a file"
                    );
                }
            });
        }
    }
}
