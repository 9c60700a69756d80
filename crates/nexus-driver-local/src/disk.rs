//! The file operations that the local object store uses, as traits, so that crash tests can
//! substitute a simulated disk. Paths are relative to the store's root.

use std::fmt::Debug;
use std::fs::File;
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::Timestamp;
use nexus_resources::disk::Ledger;

mod real;
#[cfg(any(test, feature = "simulated-disk"))]
pub(crate) mod sim;

pub(crate) use real::RealDisk;

/// A folder on a disk. Changes to a directory are durable after `sync_dir` on it, and `rename` is
/// atomic. Paths never follow symbolic links or leave the folder.
pub(crate) trait Disk: Debug + Send + Sync + 'static {
    /// Creates an empty file and opens it for writing.
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>>;

    fn open(&self, path: &str, access: Access) -> io::Result<Arc<dyn DiskFile>>;

    fn facts(&self, path: &str) -> io::Result<FileStat>;

    /// Creates a directory, unless it exists.
    fn create_dir(&self, path: &str) -> io::Result<()>;

    /// Renames a file, replacing any file at `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&self, path: &str) -> io::Result<()>;

    /// Returns the files and subdirectories of a directory, in no particular order.
    fn list(&self, dir: &str) -> io::Result<Vec<Item>>;

    fn sync_dir(&self, dir: &str) -> io::Result<()>;

    /// Flushes each of these files and directories individually. Returns one result for each, with
    /// the files first.
    fn sync_each(&self, files: &[Arc<dyn DiskFile>], dirs: &[&str]) -> Vec<io::Result<()>>;

    /// Returns a handle with which the whole filesystem can be flushed later.
    fn filesystem_sync(&self) -> io::Result<Box<dyn FilesystemSync>>;

    /// Returns the number of free bytes.
    fn free(&self) -> io::Result<u64>;

    /// Returns the claims on the free space, which other stores may share.
    fn ledger(&self) -> Ledger {
        Ledger::default()
    }

    /// Returns how many files the store may keep open.
    fn files_open_max(&self) -> usize;
}

/// A handle that flushes the whole filesystem and reports write-back errors.
///
/// The system detects a failed write during write-back, reports it once, and then treats the data
/// as stored. A listener must therefore be created before the files are written. It must have a
/// single user, who must not take a later success to mean that the failed data was stored.
pub(crate) trait FilesystemSync: Debug + Send {
    /// Makes all earlier writes to the filesystem durable. Fails if any program's data was lost
    /// since the listener was created or last reported an error.
    fn sync_all(&self) -> io::Result<()>;

    /// Returns whether `sync_all` reports every write-back error. If not, each file and directory
    /// must be flushed individually.
    fn reports_all_errors(&self) -> bool;
}

/// An open file. Its contents are durable after `sync`, provided that it was opened before they
/// were written. Only then is `sync` certain to report write-back errors.
pub(crate) trait DiskFile: Debug + Send + Sync + 'static {
    /// Writes all buffers consecutively, starting at byte `at`.
    fn write_at(&self, pieces: &mut [IoSlice<'_>], at: u64) -> io::Result<()>;

    /// Reads `length` bytes from byte `at`, or fewer at the end of the file.
    fn read_at(&self, at: u64, length: usize) -> io::Result<Bytes>;

    /// Reads like `read_at`, but returns `None` if the read would wait for the disk, take
    /// long or be incomplete.
    fn read_at_once(&self, at: u64, length: usize) -> Option<Bytes>;

    /// Allocates disk space for the first `length` bytes.
    fn reserve(&self, length: u64) -> io::Result<()>;

    /// Frees the disk space after the first `length` bytes, if the disk can.
    fn shrink(&self, _length: u64) -> io::Result<()> {
        Ok(())
    }

    /// Starts to write the file's contents to the disk, so that a later flush has less to wait for.
    /// That flush reports any error.
    fn begin_write_back(&self) {}

    /// Frees the cached pages of a file that has been flushed.
    fn evict(&self) {}

    /// Makes the file's contents and length durable.
    fn sync(&self) -> io::Result<()>;

    fn facts(&self) -> io::Result<FileStat>;

    /// Returns an operating system handle for this file, or `None` if the file is simulated.
    fn local(&self) -> io::Result<Option<File>>;

    /// Sets the modification time.
    fn date(&self, modified: Timestamp) -> io::Result<()>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    ReadWrite,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileStat {
    pub(crate) size: u64,
    pub(crate) modified: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) name: String,
    pub(crate) is_dir: bool,
}

/// Returns the parent directory of a path. The root is the empty path.
pub(crate) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}
