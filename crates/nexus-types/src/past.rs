//! Files of past states.

use std::fs::File;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;

use crate::Ino;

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
