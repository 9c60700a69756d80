//! What a member needs from the driver of its cluster, and from the network.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_placement::{Assignment, Member, NodeId};
use nexus_service_api::Principal;
use tokio::io::DuplexStream;

/// The driver that shares zones between nodes: Raft, or a database. Zones are named by id. The
/// default methods are those of a driver whose zones have no replicas.
#[async_trait]
pub trait Replication: Send + Sync + 'static {
    /// Returns this node.
    fn id(&self) -> NodeId;

    /// Returns the leader of the root zone, as far as this node knows.
    fn leader(&self) -> Option<NodeId>;

    /// Returns all nodes.
    fn members(&self) -> Vec<Member>;

    /// Returns whether an operator has drained this node through the driver.
    fn is_drained(&self) -> bool {
        false
    }

    /// Passes the root zone to one of the `successors`, if this node leads it. This is called periodically,
    /// and with no successors while the node may lead.
    async fn yield_root_to(&self, _successors: &[NodeId]) {}

    /// Returns the state of this node's stores.
    fn condition(&self) -> Condition;

    /// See [`Nodes::is_placed`](nexus_placement::Nodes::is_placed).
    fn is_placed(&self) -> bool {
        true
    }

    /// See [`Nodes::begin_placement`](nexus_placement::Nodes::begin_placement).
    async fn begin_placement(&self) -> Result<Vec<NodeId>> {
        Ok(vec![self.id()])
    }

    /// See [`Nodes::note_lacking`](nexus_placement::Nodes::note_lacking).
    fn note_lacking(&self, _zones: usize, _considered: Vec<NodeId>) {}

    /// Passes on the changes of the placement table. The first call has all zones.
    fn assign(&self, changes: &[(&str, Option<&Assignment>)]);

    /// Waits until `successor` could take over a zone that this node leads without a delay.
    async fn prepare_successor(&self, _zone: &str, _successor: NodeId) -> Result<()> {
        Ok(())
    }

    /// Carries out [`Order::Replicate`](nexus_placement::Order::Replicate).
    async fn replicate(&self, _zone: &str, _epoch: u64, _voters: &[NodeId]) -> Result<()> {
        Err(no_replicas())
    }

    /// Carries out [`Order::Recover`](nexus_placement::Order::Recover).
    async fn recover(&self, _zone: &str, _epoch: u64) -> Result<()> {
        Err(no_replicas())
    }
}

fn no_replicas() -> Error {
    Error::unsupported("zones in a database have no replicas")
}

/// The state of a node's stores.
#[derive(Default)]
pub struct Condition {
    /// Whether they do not respond.
    pub is_stalled: bool,
    /// The disk space that the node can give to zones, if that is limited.
    pub spare_bytes: Option<u64>,
    /// The zones whose replica is being rebuilt.
    pub damaged: Vec<String>,
}

/// The authenticated network between the members.
#[async_trait]
pub trait Link: Send + Sync + 'static {
    /// Passes a message to [`MemberZones::answer`](super::MemberZones::answer) on another node. The
    /// outcome of an error is unknown unless the message was not sent.
    async fn call(self: Arc<Self>, node: NodeId, message: Bytes) -> Result<Bytes>;

    /// Opens a trusted gRPC connection, whose calls are routed to the leaders of their zones.
    fn connect(self: Arc<Self>) -> DuplexStream;

    /// Returns the holder of a key of the root zone, if this member's replica is current and accepts it.
    async fn authenticate_in_replica(&self, _secret: &str) -> Option<Principal> {
        None
    }
}
