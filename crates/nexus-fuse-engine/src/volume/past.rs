//! Adapts a past state of a local or remote zone to a read-only [`Volume`].

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use nexus_kernel::{Result, Revision, Timestamp};
use nexus_types::{
    At, DirEntry, FileLock, Ino, KeyPresence, NewInode, OpenMode, PastContent, Record, Replace,
    SetAttributes, Stat, Version,
};

use super::{Caller, Name, Volume, VolumeFile, read_only};

/// Read access to a past state, which [`PastVolume`] turns into a volume. Each method behaves like
/// the [`Volume`] method of the same name.
#[async_trait]
pub trait PastState: Clone + Send + Sync + 'static {
    /// The type of an open file.
    type File: PastContent;

    /// Returns the zone at another point in time.
    async fn as_of(&self, at: At) -> Result<Self>;

    /// Returns the revision of the state.
    fn revision(&self) -> Revision;

    /// Returns the current time.
    fn now(&self) -> Timestamp;

    /// Looks up a directory entry.
    async fn lookup(&self, name: Name<'_>) -> Result<Stat>;

    /// Returns the attributes of an inode.
    async fn getattr(&self, ino: Ino) -> Result<Stat>;

    /// Returns one page of a directory listing.
    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>>;

    /// Returns the directory that contains an inode's first name.
    async fn parent_of(&self, ino: Ino) -> Result<Ino>;

    /// Returns a custom metadata value.
    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes>;

    /// Returns the custom metadata keys.
    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>>;

    /// Returns the versions of a file.
    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>>;

    /// Opens a file for reading.
    async fn open(&self, ino: Ino) -> Result<Self::File>;
}

/// A read-only [`Volume`] that shows a past state.
#[derive(Clone)]
pub struct PastVolume<S>(pub S);

#[nexus_macros::forward(self.0)]
#[async_trait]
impl<S: PastState> Volume for PastVolume<S> {
    /// Ignores the caller, because a past state writes nothing to the operation log.
    fn acting_for(&self, _: &Caller) -> Arc<dyn Volume> {
        Arc::new(self.clone())
    }

    async fn as_of(&self, at: At) -> Result<Arc<dyn Volume>> {
        Ok(Arc::new(Self(self.0.as_of(at).await?)))
    }

    fn is_past(&self) -> bool {
        true
    }

    async fn revision(&self) -> Result<Revision> {
        Ok(self.0.revision())
    }

    async fn setattr(&self, _: Ino, _: SetAttributes) -> Result<Stat> {
        Err(read_only())
    }

    async fn make(&self, _: Name<'_>, _: NewInode) -> Result<Stat> {
        Err(read_only())
    }

    async fn unlink(&self, _: Name<'_>) -> Result<()> {
        Err(read_only())
    }

    async fn rmdir(&self, _: Name<'_>) -> Result<()> {
        Err(read_only())
    }

    async fn rename(&self, _: Name<'_>, _: Name<'_>, _: Replace) -> Result<()> {
        Err(read_only())
    }

    async fn link(&self, _: Ino, _: Name<'_>) -> Result<Stat> {
        Err(read_only())
    }

    async fn set_metadata_value(
        &self,
        _: Ino,
        _: &str,
        _: Option<Bytes>,
        _: KeyPresence,
    ) -> Result<()> {
        Err(read_only())
    }

    async fn open(&self, ino: Ino, mode: OpenMode, truncate: bool) -> Result<Arc<dyn VolumeFile>> {
        if mode != OpenMode::Read || truncate {
            return Err(read_only());
        }
        Ok(Arc::new(ReadOnlyFile(self.0.open(ino).await?)))
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn changes(&self, _: Revision) -> BoxStream<'static, Result<Record>> {
        stream::pending().boxed()
    }

    fn is_own(&self, _: &Record) -> bool {
        false
    }

    fn now(&self) -> Timestamp;
    async fn lookup(&self, name: Name<'_>) -> Result<Stat>;
    async fn getattr(&self, ino: Ino) -> Result<Stat>;
    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>>;
    async fn parent_of(&self, ino: Ino) -> Result<Ino>;
    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes>;
    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>>;
    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>>;
}

/// Adapts an immutable file to `VolumeFile`.
pub(crate) struct ReadOnlyFile<F>(pub(crate) F);

#[nexus_macros::forward(self.0)]
#[async_trait]
impl<F: PastContent> VolumeFile for ReadOnlyFile<F> {
    async fn write(&self, _: Option<u64>, _: Bytes) -> Result<()> {
        Err(read_only())
    }

    async fn truncate(&self, _: u64) -> Result<()> {
        Err(read_only())
    }

    async fn flush(&self) -> Result<()> {
        Ok(())
    }

    async fn fsync(&self) -> Result<()> {
        Ok(())
    }

    /// Always succeeds, because an immutable file has no writers to exclude.
    async fn lock(&self, _: &FileLock) -> Result<Revision> {
        Ok(Revision::ZERO)
    }

    async fn unlock(&self, _: &FileLock) -> Result<bool> {
        Ok(false)
    }

    async fn lock_in_the_way(&self, _: &FileLock, _: Duration) -> Result<Option<FileLock>> {
        Ok(None)
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Ok(())
    }

    fn ino(&self) -> Ino;
    fn version(&self) -> u64;
    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;
    async fn backing(&self) -> Result<Option<File>>;
}
