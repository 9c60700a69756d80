//! Protobuf conversions for the administration of a cluster.

use super::{messages, nested, requests};

nested!(nexus_api::ClusterMember);

messages! {
    NodeInvitation = NodeInvitation { token, }
}

// The first two are responses, but may gain fields as requests do.
requests! {
    ClusterInfo = ClusterInfo { leader, term, committed, members, zones_behind, }
    ClusterMember = ClusterMember {
        id, address, role, answers, drained, behind, damaged_zones, has_current_key,
    }
    GetCluster = GetClusterRequest { }
    InviteNode = InviteNodeRequest { valid_seconds, }
    RemoveNode = RemoveNodeRequest { node, }
    TransferLeadership = TransferLeadershipRequest { node, }
    DrainNode = DrainNodeRequest { node, }
    RotateClusterKeys = RotateClusterKeysRequest { }
}
