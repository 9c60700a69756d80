//! Requests that inspect a cluster and change its membership. Only administrators of the root zone
//! may send them.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::operation::operations;

operations! { "cluster":
    GetCluster => ClusterInfo:
        "cluster_status", Get "/api/v2/cluster", "Cluster/Status", for_admins [Zone; Stays];
    InviteNode => NodeInvitation:
        "invite_node", Post "/api/v2/cluster/invite", "Cluster/Invite", for_admins [Zone; Stays];
    RemoveNode => ClusterInfo:
        "remove_node", Post "/api/v2/cluster/remove", "Cluster/Remove", for_admins [Zone; Stays];
    TransferLeadership => ClusterInfo:
        "transfer_leadership", Post "/api/v2/cluster/transfer", "Cluster/Transfer", for_admins [Zone; Stays];
    DrainNode => ClusterInfo:
        "drain_node", Post "/api/v2/cluster/drain", "Cluster/Drain", for_admins [Zone; Stays];
    RotateClusterKeys => ClusterInfo:
        "rotate_cluster_keys", Post "/api/v2/cluster/rotate", "Cluster/RotateKeys", for_admins [Zone; Stays];
}

/// The members of a cluster and their state. It is displayed as a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct ClusterInfo {
    /// The id of the leader, if there is one.
    pub leader: Option<String>,
    /// The Raft term, which increases with each election.
    pub term: u64,
    /// The index of the root zone's last committed entry.
    pub committed: u64,
    /// The members, in the order in which they joined.
    pub members: Vec<ClusterMember>,
    /// The number of zones that have not yet applied a membership change.
    pub zones_behind: u64,
}

/// One member of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct ClusterMember {
    /// The member's id, which is never reused.
    pub id: String,
    /// The address at which the other members reach it.
    pub address: String,
    /// Its role in the root zone: `leader`, `voter`, `witness`, `learner`, `leaving`, or `member`
    /// if it does not vote. Nodes on a database are a `leader` or a `member`.
    pub role: String,
    /// Whether the member responds.
    pub answers: bool,
    /// Whether the member is drained.
    pub drained: bool,
    /// The number of the root zone's committed entries that it lacks. Unknown without a leader.
    pub behind: Option<u64>,
    /// The ids of the zones whose replica on this member is damaged and is being rebuilt.
    pub damaged_zones: Vec<String>,
    /// Whether the member has a key of its own that is newer than the last rotation.
    pub has_current_key: bool,
}

/// An invitation with which one node may join the cluster.
#[derive(Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NodeInvitation {
    /// The secret to pass to `nexus-node cluster join`.
    pub token: String,
}

impl fmt::Debug for NodeInvitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeInvitation").finish_non_exhaustive()
    }
}

/// Show the members of the cluster, its leader and each member's progress.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetCluster {}

/// Create a token with which one more node may join the cluster.
///
/// A member receives all data of all zones, so treat the token like an admin key.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct InviteNode {
    /// How long the token is valid, up to a day. Defaults to an hour.
    pub valid_seconds: Option<u64>,
}

/// Remove a member from the cluster permanently, and revoke its key.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveNode {
    /// The member's id or address.
    pub node: String,
}

/// Make a member the leader of the cluster.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TransferLeadership {
    /// The member's id or address.
    pub node: String,
}

/// Prepare a member to be stopped.
///
/// It hands over the zones that it leads, and accepts no new clients until it is restarted.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DrainNode {
    /// The member's id or address.
    pub node: String,
}

/// Replace the keys with which the members authenticate to each other.
///
/// Earlier copies of data folders and unused invitations no longer give access afterwards.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RotateClusterKeys {}

impl ClusterMember {
    fn state(&self) -> String {
        match self.behind {
            _ if !self.answers => "does not answer".into(),
            _ if !self.damaged_zones.is_empty() => {
                format!("damaged; rebuilding {}", self.damaged_zones.join(", "))
            }
            _ if self.drained => "drained".into(),
            None => "answers".into(),
            Some(0) => "up to date".into(),
            Some(behind) => format!("{behind} entries behind"),
        }
    }
}

impl ClusterInfo {
    /// Returns whether the nodes share a database, and therefore have no log and no quorum.
    #[must_use]
    pub fn is_on_a_database(&self) -> bool {
        self.leader.is_some() && self.members.iter().all(|it| it.behind.is_none())
    }
}

impl fmt::Display for ClusterInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for member in &self.members {
            let (id, address, role) = (&member.id, &member.address, &member.role);
            writeln!(f, "{id}  {address:<21} {role:<7}  {}", member.state())?;
        }
        if let behind @ 1.. = self.zones_behind {
            writeln!(f, "{behind} zones have not yet applied a membership change")?;
        }
        for member in self.members.iter().filter(|it| !it.has_current_key) {
            let id = &member.id;
            writeln!(
                f,
                "{id} has an old key until all members are upgraded and running"
            )?;
        }
        if self.is_on_a_database() {
            return Ok(());
        }
        let votes = |it: &&ClusterMember| ["leader", "voter", "witness"].contains(&&*it.role);
        let voters = self.members.iter().filter(votes);
        let quorum = voters.clone().count() / 2 + 1;
        let sound = voters.filter(|it| it.answers && it.damaged_zones.is_empty());
        match (&self.leader, sound.count().saturating_sub(quorum)) {
            (None, _) => writeln!(
                f,
                "no leader: {quorum} voters must be running and connected. If they are \
                 permanently lost, run: nexus-node cluster recover"
            ),
            (_, 0) => writeln!(f, "the loss of one more voter would stop the cluster"),
            (_, spare) => writeln!(
                f,
                "the root zone keeps running if it loses {spare} of its voters; for the other \
                 zones, see: nexus zones placement"
            ),
        }
    }
}
