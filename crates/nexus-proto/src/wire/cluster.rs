//! Protobuf conversions for the administration of a cluster.

use super::{messages, nested, requests};

nested!(nexus_api::ClusterMember);
nested!(nexus_api::NodePlacement);
nested!(nexus_api::ZonePlacement);

messages! {
    NodeInvitation = NodeInvitation { token, }
}

// The first five are responses, but may gain fields as requests do.
requests! {
    ClusterInfo = ClusterInfo { leader, term, committed, members, zones_behind, }
    ClusterMember = ClusterMember {
        id, address, role, answers, drained, behind, damaged_zones, has_current_key,
    }
    Placement = Placement { nodes, zones, warnings, }
    NodePlacement = NodePlacement {
        id, address, domain, version, state, leads, replicas, bytes, requests_per_second,
    }
    ZonePlacement = ZonePlacement {
        name, leader, replicas, moving_to, pinned_to, bytes, requests_per_second,
    }
    GetPlacement = GetPlacementRequest { }
    MoveZone = MoveZoneRequest { name, to, recover, }
    GetCluster = GetClusterRequest { }
    InviteNode = InviteNodeRequest { valid_seconds, }
    RemoveNode = RemoveNodeRequest { node, }
    TransferLeadership = TransferLeadershipRequest { node, }
    DrainNode = DrainNodeRequest { node, }
    RotateClusterKeys = RotateClusterKeysRequest { }
}
