//! What the coordinator needs from its cluster, and the messages that it exchanges with the nodes.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use nexus_kernel::Result;
use serde::{Deserialize, Serialize};

use crate::table::{Update, Version};

/// Identifies a node in its cluster.
pub type NodeId = u64;

/// Formats a node's id for display.
#[must_use]
pub fn shown(node: NodeId) -> String {
    format!("{node:016x}")
}

/// A node, as the membership of the cluster lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// The address at which other nodes reach it.
    pub address: String,
    /// Whether it votes without storing files.
    pub is_witness: bool,
    /// Whether it is not a full member yet.
    pub is_joining: bool,
    /// Whether it is being removed.
    pub is_leaving: bool,
}

/// The coordinator's access to the nodes, including its own.
#[async_trait]
pub trait Nodes: Send + Sync + 'static {
    /// Returns the members of the cluster.
    fn members(&self) -> Vec<Member>;

    /// Returns whether [`begin_placement`](Self::begin_placement) has ever been called.
    fn is_placed(&self) -> bool;

    /// Lets zones have members and leaders of their own from now on. Returns the members that the
    /// zones had until then. It may be repeated.
    async fn begin_placement(&self) -> Result<Vec<NodeId>>;

    /// Reports how many zones are waiting for a replica that one of the `considered` nodes could
    /// give them. A joining node becomes a full member only when there are none.
    fn note_lacking(&self, zones: usize, considered: Vec<NodeId>);

    /// Updates a node's table. Fails with `Unsupported` if the node runs an older version, and with
    /// the fact `refused` if its process is not running.
    async fn sync(&self, node: NodeId, update: Update) -> Result<Report>;

    /// Makes a node carry out an order for the zone with this id, and waits until it has.
    async fn order(&self, node: NodeId, zone: &str, order: Order) -> Result<()>;
}

/// One step of a move, for the zone's leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Order {
    /// Lets the requests in progress finish, and closes the zone.
    Release {
        /// The next leader, which should catch up first.
        successor: Option<NodeId>,
        /// Whether to refuse if closing the zone would interrupt a client.
        is_optional: bool,
    },
    /// Makes exactly these nodes the zone's voters, at this epoch.
    Replicate(u64, Vec<NodeId>),
    /// Makes the node the zone's only voter without a quorum, at this epoch.
    Recover(u64),
}

/// The entry of [`Profile::settings`] that names the node's bucket.
pub const BUCKET_SETTING: &str = "object_store";
/// The entry that has the number of replicas.
pub(crate) const REPLICAS_SETTING: &str = "cluster.replicas";

/// What does not change while a node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Profile {
    /// Its failure domain. A node without one is a domain by itself.
    pub domain: String,
    /// Its version of Nexus.
    pub version: String,
    /// The settings that must be the same on all nodes, without secrets.
    pub settings: BTreeMap<String, String>,
}

/// A node's response to a heartbeat.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The version of its table.
    pub version: Version,
    /// Its label, version and settings.
    pub profile: Profile,
    /// Whether its stores do not respond.
    pub is_stalled: bool,
    /// Whether it is drained or stopping.
    pub is_drained: bool,
    /// Whether it cannot use the bucket although other nodes can.
    pub stands_aside: bool,
    /// The disk space that it can give to zones, if that is limited.
    pub spare_bytes: Option<u64>,
    /// The zones that it has open, by id. The root zone's id is empty.
    pub open: BTreeMap<String, Usage>,
    /// The ids of the zones that it has recently failed to open.
    pub failing: BTreeSet<String>,
}

/// The size and the load of an open zone.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    /// The number of its files.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// The bytes that count against its storage quota, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<u64>,
    /// The number of requests since the previous report.
    pub requests: u64,
    /// Whether it has state that a change of leader would end, such as open files.
    pub is_busy: bool,
}
