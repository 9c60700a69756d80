//! Requests that show and change which nodes store and lead each zone. Only administrators of the
//! root zone may send them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::operation::operations;

operations! { "cluster":
    GetPlacement => Placement:
        "zone_placement", Get "/api/v2/cluster/placement", "Cluster/GetPlacement", for_admins [Zone; Stays];
    MoveZone => ZonePlacement:
        "move_zone", Post "/api/v2/cluster/move", "Cluster/MoveZone", for_admins [Zone; Stays];
}

/// Show which nodes store and lead each zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetPlacement {}

/// Move a zone to other nodes while it is in use, and keep it there.
///
/// The response is sent when the move is complete.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MoveZone {
    /// The zone's name.
    pub name: String,
    /// The ids or addresses of nodes that are to store the zone. The first becomes its leader, and
    /// the balancer chooses any further replicas. An empty list returns the zone to the balancer.
    pub to: Vec<String>,
    /// Continue from the replica on the first node, after most replicas were permanently lost.
    /// Changes that only those had are lost.
    #[serde(default)]
    pub recover: bool,
}

/// The nodes of a cluster and the zones on them. The root zone is on every node, and is not listed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Placement {
    /// The nodes.
    pub nodes: Vec<NodePlacement>,
    /// The zones, by name.
    pub zones: Vec<ZonePlacement>,
    /// What an operator should look into, such as missing replicas or settings that differ.
    pub warnings: Vec<String>,
}

/// One node's share of the zones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct NodePlacement {
    /// The node's id.
    pub id: String,
    /// The address at which the other nodes reach it.
    pub address: String,
    /// Its failure domain, or nothing if it has none.
    pub domain: String,
    /// The version of Nexus that it runs, or nothing if it has not reported one.
    pub version: String,
    /// `up`, `down`, `drained`, `full`, `leaving` or `witness`.
    pub state: String,
    /// The number of zones that it leads.
    pub leads: u64,
    /// The number of zones of which it has a replica.
    pub replicas: u64,
    /// The size of the current files in those zones.
    pub bytes: u64,
    /// The recent request rate of the zones that it leads.
    pub requests_per_second: u64,
}

/// Where one zone is. Nodes are given by id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct ZonePlacement {
    /// The zone's name.
    pub name: String,
    /// The node that serves the zone.
    pub leader: String,
    /// The nodes that have a replica, including the leader.
    pub replicas: Vec<String>,
    /// During a move, the nodes that will have a replica, with the future leader first.
    pub moving_to: Vec<String>,
    /// The nodes to which an administrator has moved the zone.
    pub pinned_to: Vec<String>,
    /// The size of its current files when it was last open.
    pub bytes: u64,
    /// Its recent request rate.
    pub requests_per_second: u64,
}
