//! The `Network` trait, through which a member calls the other members. `transport.proto` documents
//! each call.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use nexus_kernel::Result;
use raft::eraftpb::{Message, MessageType};

use crate::wire::{BlobName, Finding, Incarnation, Listing, LogEnds, Member, SnapshotPart};

pub(crate) type SnapshotParts = BoxStream<'static, Result<SnapshotPart>>;

/// A Raft message with its zone and the sender's status. It is a
/// [`Delivery`](crate::wire::Delivery) without the sender's address.
#[derive(Clone)]
pub(crate) struct Envelope {
    pub(crate) zone: Arc<str>,
    pub(crate) message: Message,
    pub(crate) declines: bool,
    pub(crate) kept_by_all: u64,
    pub(crate) epoch: u64,
    pub(crate) recovered_at: u64,
    pub(crate) incarnations: Vec<Incarnation>,
}

impl Envelope {
    /// Returns whether a leader has sent the message to a member of its group.
    pub(crate) fn is_from_leader(&self) -> bool {
        matches!(
            self.message.get_msg_type(),
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
        )
    }
}

#[async_trait]
pub(crate) trait Network: Send + Sync + 'static {
    /// Sends a message without blocking. The message may be lost, delayed or duplicated.
    fn send(&self, to: &Member, envelope: Envelope);

    async fn snapshot(&self, from: &Member, zone: &str) -> Result<SnapshotParts>;

    async fn blob(&self, from: &Member, zone: &str, key: &str) -> Result<Option<Bytes>>;

    async fn blobs(&self, from: &Member, zone: &str, after: &str) -> Result<Vec<BlobName>>;

    async fn zones(&self, from: &Member) -> Result<Listing>;

    async fn logs(&self, from: &Member, zones: Vec<String>) -> Result<LogEnds>;

    async fn check(&self, leader: &Member, zone: &str) -> Result<Vec<Finding>>;

    async fn examine(&self, who: &Member, zone: &str, index: u64) -> Result<Finding>;

    async fn quarantine(&self, who: &Member) -> Result<()>;
}
