//! Requests that share directories with other clusters, and join the directories that they share.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::federation::ZoneMount;
use crate::json::Rfc3339;
use crate::operation::operations;
use crate::sharing::Role;

operations! { "federation":
    ShareZone => Invitation: "share_zone", Post "/api/v2/peers/shares", "Federation/Share" [Zone; Stays];
    ListZoneShares => Vec<ZoneShare>:
        "list_zone_shares", Get "/api/v2/peers/shares", "Federation/ListShares" [Zone; Stays];
    UnshareZone => Vec<ZoneShare>: "unshare_zone", Delete "/api/v2/peers/shares", "Federation/Unshare" [Zone; Stays];
    JoinZone => ZoneMount: "join_zone", Post "/api/v2/peers/join", "Federation/Join" [Zone; Stays];
    ListPeers => Vec<Peer>: "list_peers", Get "/api/v2/peers", "Federation/ListPeers" [Zone; Stays];
    ForgetPeer => Vec<ZoneShare>: "forget_peer", Delete "/api/v2/peers", "Federation/ForgetPeer" [Zone; Stays];
    ChooseNode => ChosenNode:
        "choose_node", Post "/api/v2/peers/choose", "Federation/ChooseNode", for_admins [Zone; Stays];
    AnnounceMove => ZoneLocation:
        "announce_move", Post "/api/v2/peers/moved", "Federation/AnnounceMove", for_admins [Zone; Stays];
}

/// Share a directory with another cluster, and return a one-time invitation.
///
/// The caller must be an operator who owns the directory.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ShareZone {
    /// The path of the directory.
    pub path: String,
    /// Your name for the other cluster. If it has joined before, only it can accept the share, and
    /// it can do so without the invitation.
    pub peer: Option<String>,
    /// The role that the person who joins receives: `viewer` (the default) or `editor`.
    #[serde(default)]
    pub role: Role,
    /// Give the role to all users and agents of the joining zone.
    #[serde(default)]
    pub everyone: bool,
    /// Refuse all changes through this share, whatever roles are granted later.
    #[serde(default)]
    pub read_only: bool,
    /// When the invitation expires if it has not been used. Defaults to 24 hours from now.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
    /// The URL at which the other cluster reaches this one, or several separated by commas.
    /// Defaults to the setting `public_url`.
    pub url: Option<String>,
    /// The fingerprint of the certificate at that URL, or `system` if a public certificate
    /// authority signed it. Defaults to the node's own certificate.
    pub fingerprint: Option<String>,
}

/// A new share and its invitation.
#[derive(Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Invitation {
    /// The text to pass to the other side. It is a secret, and is shown only once.
    pub invitation: String,
    /// The URL that the invitation contains.
    pub url: String,
    /// The share.
    pub share: ZoneShare,
}

impl std::fmt::Debug for Invitation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Invitation")
            .field("share", &self.share)
            .finish_non_exhaustive()
    }
}

/// A directory of this zone that another zone or a peer mounts, or is invited to mount.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneShare {
    /// The permanent id of the share.
    pub id: String,
    /// The current path of the directory. Absent if the directory was removed.
    pub path: Option<String>,
    /// Who mounts it: a zone's name or `peer.NAME`. Absent for an unused invitation that names no
    /// peer.
    pub holder: Option<String>,
    /// Whether changes through the share are refused.
    pub read_only: bool,
    /// The principal that created the share, as `kind:id`.
    pub created_by: String,
    /// When the invitation expires. Absent once it has been accepted.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
}

/// List the directories of this zone that other zones and peers mount, and the open invitations.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListZoneShares {}

/// End shares and invitations. The other side is refused from its next request.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnshareZone {
    /// The id of one share, or the path of a directory to end its shares with peers.
    pub share: String,
    /// With a path, only end the shares with this peer.
    pub peer: Option<String>,
}

/// Accept an invitation from another cluster, and mount the directory that it shares.
///
/// The caller must be an operator.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct JoinZone {
    /// The invitation.
    pub invitation: String,
    /// The path of the mount point. It must not exist yet; missing parents are created.
    pub path: String,
    /// Your name for the other cluster.
    pub peer: String,
    /// The name by which the other cluster should know this one, unless it has chosen a name.
    /// Defaults to the caller's name.
    pub known_as: Option<String>,
    /// Refuse all changes through this mount.
    #[serde(default)]
    pub read_only: bool,
}

impl std::fmt::Debug for JoinZone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinZone")
            .field("path", &self.path)
            .field("peer", &self.peer)
            .finish_non_exhaustive()
    }
}

/// List the clusters whose directories this zone has joined, and ask each what it offers.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListPeers {}

/// Another cluster whose directories this zone has joined.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Peer {
    /// This zone's name for the peer.
    pub name: String,
    /// The URL of the peer.
    pub url: String,
    /// The pinned fingerprint of the peer's certificate.
    pub fingerprint: Option<String>,
    /// The peer's name for this zone.
    pub known_as: Option<String>,
    /// The paths that the peer has offered, and that are not mounted yet.
    pub offers: Vec<String>,
    /// Why the peer could not be asked.
    pub problem: Option<String>,
}

/// Forget a peer: end everything that is shared with it, and remove the roles of its guests.
///
/// The request is refused while one of the peer's directories is mounted here.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ForgetPeer {
    /// The name of the peer.
    pub peer: String,
}

/// Choose between two nodes that act as the same site or peer, because one is a copy of the other.
///
/// The other node is refused from then on.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ChooseNode {
    /// The id of the node to accept, as `nexus doctor` shows it.
    pub node: String,
}

/// The result of choosing a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ChosenNode {
    /// The sites and peers as which the node is accepted.
    pub acts_as: Vec<String>,
}

/// Tell peers that this zone has moved to another cluster. They follow at their next request.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AnnounceMove {
    /// The URL of the cluster that now serves the zone. Omit it to withdraw the announcement.
    pub url: Option<String>,
    /// The fingerprint of the certificate at that URL, unless a public authority signed it.
    pub fingerprint: Option<String>,
}

/// Where peers are sent to find a zone.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneLocation {
    /// The URL of the other cluster. Absent if the zone is served here.
    pub url: Option<String>,
    /// The fingerprint of the certificate at that URL.
    pub fingerprint: Option<String>,
}
