//! How a replica reaches the others.

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use nexus_kernel::Result;
use raft::eraftpb::Message;

use crate::wire::{Member, SnapshotPart};

pub(crate) type SnapshotParts = BoxStream<'static, Result<SnapshotPart>>;

#[async_trait]
pub(crate) trait Network: Send + Sync + 'static {
    /// Never waits. The message may be lost, come late or come twice.
    fn send(&self, to: &Member, message: Message);

    async fn snapshot(&self, from: &Member) -> Result<SnapshotParts>;

    /// None if it has no such blob.
    async fn blob(&self, from: &Member, key: &str) -> Result<Option<Bytes>>;
}
