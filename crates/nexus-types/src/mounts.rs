//! Traits that a mount calls and that crates below it implement.

use std::fs::File;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;

use crate::{DirEntry, FileBytes, Ino, Stat};

/// A file of a past state. Each call answers as that of `VolumeFile` by the same name.
#[async_trait]
pub trait PastContent: Send + Sync + 'static {
    /// The inode.
    fn ino(&self) -> Ino;

    /// The version that it has.
    fn version(&self) -> u64;

    /// Up to `length` bytes from `offset`.
    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;

    /// The file that the kernel may read instead.
    async fn backing(&self) -> Result<Option<File>>;
}

/// Reads `/__sys__` by absolute path, with the rights of whoever mounts the zone. Each call fails
/// with `NotFound` if the subtree is not shown to them.
#[async_trait]
pub trait SystemFiles: Send + Sync + 'static {
    /// The attributes of a path.
    async fn stat(&self, path: &str) -> Result<Stat>;

    /// The entries of a directory with their attributes, by name in byte order.
    async fn list(&self, path: &str) -> Result<Vec<DirEntry>>;

    /// A whole file.
    async fn read(&self, path: &str) -> Result<FileBytes>;
}
