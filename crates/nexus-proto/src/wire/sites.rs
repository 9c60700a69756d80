//! Protobuf conversions for consistency modes and sites.

use super::{enumerations, messages, requests};

enumerations! {
    nexus_api::Consistency = Consistency { Strong, Async, Eventual };
    nexus_api::ReplicationLevel = ReplicationLevel { Local, Quorum, All } or All;
}

messages! {
    ZoneStatus = ZoneStatus { zone, mode, changing_to, copies, lost, invitations, problems, notes, }
    CopyStatus = CopyStatus { name, role, here, behind, lag_ms, problem, }
    LostRevisions = LostRevisions { first, last, leader, time = time_ns, note, }
    Replicated = Replicated { revision, level, reached, copies, }
    ReplicaInvitation = ReplicaInvitation { invitation, id, url, expires = expires_ns, notes, }
}

requests! {
    GetZoneStatus = GetZoneStatusRequest { zone, }
    SetConsistency = SetConsistencyRequest { zone, mode, }
    WaitForReplication = WaitForReplicationRequest { path, revision, level, wait_ms, }
    ShareReplica = ShareReplicaRequest { path, peer, known_as, expires = expires_ns, url, fingerprint, }
    JoinReplica = JoinReplicaRequest { invitation, path, known_as, witness, url, fingerprint, }
    RemoveSite = RemoveSiteRequest { zone, site, force, }
}
