//! The [`Volume`] trait: the inode-level interface through which a mount accesses a zone.
//!
//! The mount does not know whether the zone is in this process (`LocalVolume`) or on a remote node.
//! A volume follows the contract of the inode-level interface of `nexus-fs` and returns the same
//! errors: a change is visible to all clients when the call returns, and durable after
//! [`Volume::sync`] or [`VolumeFile::fsync`]. The attributes of a new file that has buffered writes
//! may be buffered with them.

use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_types::{
    At, Conflicts, DirEntry, FileLock, Ino, KeyPresence, NewInode, OpenMode, QuotaUse, Record,
    Replace, Replicated, SetAttributes, Stat, Version,
};

mod past;

pub(crate) use past::ReadOnlyFile;
pub use past::{PastState, PastVolume};

/// A directory entry, identified by the directory's inode and a name.
pub type Name<'a> = (Ino, &'a str);

/// Inode-level access to a zone or to a past state of a zone.
///
/// # Cancel safety
///
/// Every future may be dropped. The requested change may or may not have been applied in that case.
#[async_trait]
pub trait Volume: Send + Sync + 'static {
    /// Returns the same volume with its changes attributed to `caller` in the operation log.
    fn acting_for(&self, caller: &Caller) -> Arc<dyn Volume>;

    /// Returns the zone as it was at a point in time, as a read-only [`PastVolume`].
    async fn as_of(&self, at: At) -> Result<Arc<dyn Volume>>;

    /// Returns whether this volume is a past state, which never changes.
    fn is_past(&self) -> bool;

    /// Returns the latest revision of the zone, or the revision of a past state.
    async fn revision(&self) -> Result<Revision>;

    /// Returns the timestamp that a change made now would get.
    fn now(&self) -> Timestamp;

    /// Looks up a directory entry.
    async fn lookup(&self, name: Name<'_>) -> Result<Stat>;

    /// Returns what the volume knows about a name and its directory without asking another process.
    #[doc(hidden)]
    async fn coverage(&self, _name: Name<'_>) -> Option<Coverage> {
        None
    }

    /// Returns the attributes of an inode, including the effect of unflushed writes.
    async fn getattr(&self, ino: Ino) -> Result<Stat>;

    /// Like [`getattr`](Self::getattr), for a caller that needs the etag, the version or the
    /// revision. A volume that defers changes knows these only after it has sent them.
    async fn stored_attributes(&self, ino: Ino) -> Result<Stat> {
        self.getattr(ino).await
    }

    /// Changes the attributes of an inode.
    async fn setattr(&self, ino: Ino, set: SetAttributes) -> Result<Stat>;

    /// Creates a file, directory or symbolic link under a name that does not exist yet.
    async fn make(&self, name: Name<'_>, new: NewInode) -> Result<Stat>;

    /// Removes a name of a file or symbolic link.
    async fn unlink(&self, name: Name<'_>) -> Result<()>;

    /// Removes an empty directory.
    async fn rmdir(&self, name: Name<'_>) -> Result<()>;

    /// Renames or moves a directory entry.
    async fn rename(&self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()>;

    /// Moves an entry between a zone and its subzones, and returns its new inode if that is known.
    /// `name` is the end of the move that is in this volume.
    ///
    /// Fails with the fact `zone_mount` if the entry must be copied instead.
    async fn rename_across(&self, _name: Name<'_>, _rename: &RenameAcross) -> Result<Option<Ino>> {
        Err(different_zones().with(NO_PATHS, true))
    }

    /// Creates a hard link to a file or symbolic link.
    async fn link(&self, ino: Ino, to: Name<'_>) -> Result<Stat>;

    /// Returns up to `limit` entries of a directory after the name `after`, in byte order, with
    /// attributes if `details` is set. A named pipe or socket always has them, because they hold
    /// its type. The result is empty only at the end of the directory.
    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>>;

    /// Returns the directory that contains an inode's first name. The root is its own parent.
    async fn parent_of(&self, ino: Ino) -> Result<Ino>;

    /// Returns the quotas that apply to an inode, which `df` shows.
    async fn quotas(&self, _ino: Ino) -> Result<Vec<QuotaUse>> {
        Ok(Vec::new())
    }

    /// Returns how far the zone of an inode has replicated its changes up to a revision, or all so far.
    async fn replication(&self, _ino: Ino, _revision: Option<Revision>) -> Result<Replicated> {
        Err(Error::unsupported(
            "this volume does not count the copies of its zone",
        ))
    }

    /// Returns a custom metadata value.
    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes>;

    /// Returns the custom metadata keys, including tags.
    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>>;

    /// Sets a custom metadata value, or removes it if `value` is `None`.
    async fn set_metadata_value(
        &self,
        ino: Ino,
        key: &str,
        value: Option<Bytes>,
        must: KeyPresence,
    ) -> Result<()>;

    /// Returns at most `limit` versions of a file, newest first. A past state returns only the
    /// versions that existed at its revision.
    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>>;

    /// Opens a file. If `truncate` is set, the file is emptied, and the truncation and the
    /// following writes form one version.
    async fn open(&self, ino: Ino, mode: OpenMode, truncate: bool) -> Result<Arc<dyn VolumeFile>>;

    /// Makes all earlier changes durable.
    async fn sync(&self) -> Result<()>;

    /// Gives back the leases and handles that the volume holds on a node. It is called at the
    /// unmount, when all files are closed.
    async fn end(&self) {}

    /// Streams every commit after a revision, in order, and then waits for new commits.
    fn changes(&self, after: Revision) -> BoxStream<'static, Result<Record>>;

    /// Returns whether a commit was made through this mount, so that it needs no cache
    /// invalidation.
    fn is_own(&self, record: &Record) -> bool;

    /// Returns whether the volume supports file locks that apply across all mounts of the zone. If
    /// not, the kernel manages locks for this mount alone.
    fn shares_locks(&self) -> bool {
        false
    }

    /// Like [`changes`](Self::changes), but ends at `until`, which must be an existing revision.
    /// Called only on a volume that shares locks.
    fn changes_until(
        &self,
        _after: Revision,
        _until: Revision,
    ) -> BoxStream<'static, Result<Record>> {
        stream::empty().boxed()
    }

    /// Identifies the copy of the zone whose inode numbers the volume uses. Once that copy is replaced,
    /// all calls fail, and name a higher value in the fact `numbering`.
    #[doc(hidden)]
    fn numbering(&self) -> u64 {
        0
    }

    /// Returns the directory that the mount shows as its root.
    #[doc(hidden)]
    fn top(&self) -> Ino {
        Ino::ROOT
    }

    /// Returns the way to the conflicts in this zone and in those that are mounted in it.
    #[doc(hidden)]
    fn conflicts(&self) -> Option<Arc<dyn Conflicts>> {
        None
    }

    /// Opens the zone that is mounted on `point`, a directory with the attribute
    /// [`mount`](Stat::mount).
    async fn enter(&self, _point: Ino) -> Result<MountedVolume> {
        Err(Error::unsupported(
            "this volume cannot enter a mounted zone; mount the present state through a node",
        ))
    }
}

/// Says that no other client has changed a directory's entries, or moved it or a directory above it.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct Coverage {
    /// Since when that is so.
    pub since: Instant,
    /// The root of the zone, above which nothing is known.
    pub top: Ino,
    /// The inode that has the name, if it is known.
    pub entry: Option<Ino>,
}

/// A zone that is mounted in another. It has its own inode numbers and revisions.
pub struct MountedVolume {
    /// The mounted zone.
    pub volume: Arc<dyn Volume>,
    /// The inode of the mounted directory in that zone.
    pub top: Ino,
}

/// A rename between zones. Its paths are those of the outermost zone.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RenameAcross {
    /// The old path.
    pub from: String,
    /// The new path.
    pub to: String,
    /// What to do when the new path exists.
    pub replace: Replace,
    /// The mount points between the two paths, all of which must lead to subzones.
    pub points: Vec<String>,
    /// Whether the change must count as the outermost volume's [own](Volume::is_own).
    pub is_for_outermost: bool,
}

/// The fact with which a volume says that it cannot make a [`RenameAcross`].
pub(crate) const NO_PATHS: &str = "no_paths";

/// Returns the error that programs get as `EXDEV`.
pub(crate) fn different_zones() -> Error {
    Error::unsupported("the paths are in different zones; copy instead").with("zone_mount", true)
}

/// Returns the error for an attempt to change a past state.
pub(crate) fn read_only() -> Error {
    Error::unsupported("a past state is read-only; copy the files elsewhere to change them")
        .with("read_only", true)
}

fn no_locks() -> Error {
    Error::unsupported("this volume does not support locks across mounts")
}

/// An open file. Open files of the same inode see each other's writes.
#[async_trait]
pub trait VolumeFile: Send + Sync {
    /// Returns the inode number.
    fn ino(&self) -> Ino;

    /// Returns the version that the file had when it was opened.
    fn version(&self) -> u64;

    /// Reads up to `length` bytes at `offset`. Returns fewer at the end of the file, and none
    /// beyond it.
    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;

    /// Returns an immutable local file with exactly this content, for FUSE passthrough. Returns
    /// `None` if there is no such file or passthrough is not worthwhile. Called only on the files
    /// of a past state.
    async fn backing(&self) -> Result<Option<File>>;

    /// Writes at `offset`, or appends if `offset` is `None`.
    async fn write(&self, offset: Option<u64>, bytes: Bytes) -> Result<()>;

    /// Truncates the file, or extends it with zeros.
    async fn truncate(&self, size: u64) -> Result<()>;

    /// Replaces `length` bytes at `offset` by zeros without transferring them, and keeps the size.
    /// After `Unsupported`, the mount writes the zeros.
    async fn zero(&self, _offset: u64, _length: u64) -> Result<()> {
        Err(Error::unsupported("this volume cannot punch holes"))
    }

    /// Commits the writes made through this open file as a version.
    async fn flush(&self) -> Result<()>;

    /// Like [`flush`](Self::flush), but also makes that version and all earlier changes durable.
    async fn fsync(&self) -> Result<()>;

    /// Takes a lock without waiting, replacing the owner's locks on the same range. Returns the
    /// revision up to which the mount must invalidate its caches before the program continues. This
    /// and the next two methods are called only on a volume that [shares
    /// locks](Volume::shares_locks).
    ///
    /// Fails with `Conflict` and the fact `locked` if another owner holds a conflicting lock.
    async fn lock(&self, _lock: &FileLock) -> Result<Revision> {
        Err(no_locks())
    }

    /// Releases the owner's locks in the range, and returns whether the owner still has other locks
    /// on the file.
    async fn unlock(&self, _lock: &FileLock) -> Result<bool> {
        Err(no_locks())
    }

    /// Returns a lock that conflicts with this one, after waiting up to `wait` for it to be
    /// released.
    ///
    /// Fails with `Conflict` and the fact `deadlock` if waiting would deadlock.
    async fn lock_in_the_way(&self, _lock: &FileLock, _wait: Duration) -> Result<Option<FileLock>> {
        Err(no_locks())
    }

    /// Repeats on `successor` the buffered writes that this file's zone has not stored. It is called
    /// after a split has moved the file to the zone in which `successor` is open.
    async fn move_writes_to(&self, _successor: &dyn VolumeFile) -> Result<()> {
        Ok(())
    }

    /// Changes the file's attributes after its buffered writes. Only
    /// [`move_writes_to`](Self::move_writes_to) calls this, on the successor, if its volume buffers
    /// attributes with the writes.
    async fn set_attributes(&self, _set: SetAttributes) -> Result<()> {
        Err(Error::unsupported(
            "this volume cannot change attributes through an open file; change them by path",
        ))
    }

    /// Flushes the writes made through this open file and closes it. A file that is dropped instead
    /// is flushed and closed in the background.
    async fn close(self: Arc<Self>) -> Result<()>;
}

/// The program that makes a request, as recorded in the operation log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The session that the operations belong to, usually one task of an agent.
    pub session: Option<Arc<str>>,
    /// The name of the program.
    pub program: Option<Arc<str>>,
}
