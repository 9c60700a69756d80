//! Traits that a mount calls and that lower-level crates implement.

use std::fs::File;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;

use crate::{DirEntry, FileBytes, Ino, SiteConflict, Stat};

/// A file in a past state of the zone. Each method behaves like the `VolumeFile` method with the
/// same name.
#[async_trait]
pub trait PastContent: Send + Sync + 'static {
    /// Returns the inode number.
    fn ino(&self) -> Ino;

    /// Returns the file's version.
    fn version(&self) -> u64;

    /// Reads up to `length` bytes from `offset`.
    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;

    /// Returns a local file with the same content, which the kernel may read directly.
    async fn backing(&self) -> Result<Option<File>>;
}

/// Reads `/__sys__` by absolute path, with the rights of the principal that mounted the zone. Each
/// call fails with `NotFound` if the subtree is not visible to that principal.
#[async_trait]
pub trait SystemFiles: Send + Sync + 'static {
    /// Returns the attributes of a path.
    async fn stat(&self, path: &str) -> Result<Stat>;

    /// Returns the entries of a directory with their attributes, sorted by name in byte order.
    async fn list(&self, path: &str) -> Result<Vec<DirEntry>>;

    /// Reads a whole file.
    async fn read(&self, path: &str) -> Result<FileBytes>;
}

/// Reaches the conflicts of eventual zones by absolute path, with the rights of the principal that
/// mounted the zone.
#[async_trait]
pub trait Conflicts: Send + Sync + 'static {
    /// Returns the paths of the mounted zones.
    async fn mount_points(&self) -> Result<Vec<String>>;

    /// Returns the conflicts of up to `limit` files at or below a path, in that path's zone.
    async fn list(&self, path: &str, limit: usize) -> Result<Vec<SiteConflict>>;

    /// Reads up to `length` bytes of the losing content.
    async fn read(&self, conflict: &SiteConflict, offset: u64, length: usize) -> Result<Bytes>;

    /// Ends a conflict, after writing the losing content to `restore_to` if that is given.
    async fn resolve(&self, conflict: &SiteConflict, restore_to: Option<String>) -> Result<()>;
}
