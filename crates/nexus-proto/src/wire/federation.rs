//! Protobuf conversions for mounts and peers.

use nexus_api::MountFilter;

use super::{enumerations, messages, requests};

enumerations! {
    MountFilter = MountFilter { All, Subzones, Borders, EarlierSplits } or All;
}

messages! {
    ZoneMount = ZoneMount { path, source, read_only, via, root_of, problem, }
    ZoneSplit = SplitZoneResponse { mount, key, entries, warnings, }
    Reconciled = ReconcileMountsResponse { removed, orphans, problems, }
    TreeEvent = TreeEvent { mount, record, problem, cursor, }
    ZoneShare = ZoneShare { id, path, holder, read_only, created_by, expires = expires_ns, }
    Invitation = Invitation { invitation, url, share, }
    Peer = Peer { name, url, fingerprint, known_as, offers, problem, }
    ChosenNode = ChooseNodeResponse { acts_as, }
    ZoneLocation = ZoneLocation { url, fingerprint, }
}

requests! {
    MountZone = MountZoneRequest { source, path, read_only, root_of, }
    UnmountZone = UnmountZoneRequest { path, root_of, }
    ListMounts = ListMountsRequest { path, unchecked, only, }
    ListRoots = ListRootsRequest { }
    SplitZone = SplitZoneRequest { path, name, independent, }
    AdoptZone = AdoptZoneRequest { path, }
    ReconcileMounts = ReconcileMountsRequest { }
    WatchTree = WatchTreeRequest { path, cursor, patterns, kinds, actor, session, durable, subzones_only, after, }
    ShareZone = ShareZoneRequest {
        path, peer, role, everyone, read_only, expires = expires_ns, url, fingerprint,
    }
    ListZoneShares = ListZoneSharesRequest { }
    UnshareZone = UnshareZoneRequest { share, peer, }
    JoinZone = JoinZoneRequest { invitation, path, peer, known_as, read_only, }
    ListPeers = ListPeersRequest { }
    ForgetPeer = ForgetPeerRequest { peer, }
    ChooseNode = ChooseNodeRequest { node, }
    AnnounceMove = ZoneLocation { url, fingerprint, }
}
