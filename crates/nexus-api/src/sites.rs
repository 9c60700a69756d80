//! Requests that set the consistency mode of a zone, and keep copies of it at several sites.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "sites":
    GetZoneStatus => ZoneStatus:
        "get_zone_status", Get "/api/v2/sites", "Sites/Status", for_admins [Zone; Stays];
    SetConsistency => ZoneStatus:
        "set_consistency", Put "/api/v2/sites/consistency", "Sites/SetConsistency", for_admins [Zone; Stays];
    WaitForReplication => Replicated:
        "wait_for_replication", Get "/api/v2/sites/wait", "Sites/Wait" [Path(path); Crosses];
    RemoveSite => ZoneStatus:
        "remove_site", Delete "/api/v2/sites", "Sites/Remove", for_admins [Zone; Stays];
    ShareReplica => ReplicaInvitation:
        "share_replica", Post "/api/v2/sites/invitations", "Sites/Share", for_admins [Zone; Stays];
    JoinReplica => ZoneStatus:
        "join_replica", Post "/api/v2/sites/join", "Sites/Join", for_admins [Zone; Stays];
}

/// The consistency mode of a zone, which decides when a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// A majority of the zone's copies has stored the write.
    #[default]
    Strong,
    /// The leader has stored the write. The other copies follow.
    Async,
    /// The site that received the write has stored it, even if it is cut off from the others.
    Eventual,
}

impl Consistency {
    /// Returns the name of the mode.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Strong => "strong",
            Self::Async => "async",
            Self::Eventual => "eventual",
        }
    }
}

/// The response header that gives the [`ReplicationLevel`] of a change in an async or eventual zone.
pub const REPLICATION_HEADER: &str = "x-nexus-replication";

/// How far a change has been replicated.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ReplicationLevel {
    /// The leader has the change or, in an eventual zone, the site that received it.
    Local,
    /// A majority of the copies has the change.
    Quorum,
    /// Every copy has the change.
    #[default]
    All,
}

impl ReplicationLevel {
    /// Returns the name of the level.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Quorum => "quorum",
            Self::All => "all",
        }
    }
}

/// Show the consistency mode of a zone, its copies and their lag.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetZoneStatus {
    /// The name of the zone.
    pub zone: String,
}

/// The replication of a zone, as one site sees it.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneStatus {
    /// The name of the zone at this site.
    pub zone: String,
    /// The consistency mode.
    pub mode: Consistency,
    /// The mode to which the zone is being changed.
    pub changing_to: Option<Consistency>,
    /// The sites, or the members of this cluster, that hold the zone.
    pub copies: Vec<CopyStatus>,
    /// The acknowledged revisions that failovers have lost in async mode.
    pub lost: Vec<LostRevisions>,
    /// The ids of the invitations that have not been used.
    pub invitations: Vec<String>,
    /// What is wrong, and what to do about it.
    pub problems: Vec<String>,
    /// What an administrator should know about this arrangement.
    pub notes: Vec<String>,
}

/// One copy of a zone.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CopyStatus {
    /// The name of the site, or the address of the cluster member.
    pub name: String,
    /// Its role: `leader`, `voter`, `follower`, `witness`, or `site` in an eventual zone.
    pub role: String,
    /// Whether this copy made the report.
    pub here: bool,
    /// The number of changes that the copy is known to lack. Absent if that is not known.
    pub behind: Option<u64>,
    /// For how many milliseconds the copy has been behind. Absent if that is not known.
    pub lag_ms: Option<u64>,
    /// What is wrong with the copy, and what to do about it.
    pub problem: Option<String>,
}

/// A range of acknowledged revisions that a failover lost.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LostRevisions {
    /// The first revision that was lost.
    pub first: u64,
    /// The last revision that was lost. Absent until the former leader has reported it.
    pub last: Option<u64>,
    /// The former leader.
    pub leader: String,
    /// When the failover happened.
    #[serde_as(as = "Option<Rfc3339>")]
    pub time: Option<Timestamp>,
    /// Further details.
    pub note: Option<String>,
}

/// Change the consistency mode of a zone, at all of its sites. The zone stays in use.
///
/// The caller must administer the root zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetConsistency {
    /// The name of the zone.
    pub zone: String,
    /// The new mode.
    pub mode: Consistency,
}

/// Wait until the changes in a zone have reached more of its copies.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WaitForReplication {
    /// An existing path in the zone. It may lead through mounts.
    pub path: String,
    /// Wait for the changes up to this revision. Defaults to the latest revision.
    pub revision: Option<u64>,
    /// The level to wait for. Defaults to `all`. With `local`, the request only reports the level.
    #[serde(default)]
    pub level: ReplicationLevel,
    /// How long to wait before failing, in milliseconds. Defaults to 30,000, and is at most 60,000.
    pub wait_ms: Option<u64>,
}

/// How far the changes up to a revision have been replicated.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Replicated {
    /// The revision.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The level that has been reached.
    pub level: ReplicationLevel,
    /// The number of copies that have the changes.
    pub reached: u32,
    /// The number of copies of the zone.
    pub copies: u32,
}

/// Invite another site to keep a full copy of a zone, as an equal.
///
/// That site will hold all of the zone's bytes, whatever the roles say, and must be trusted with
/// them. The caller must administer the root zone.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ShareReplica {
    /// The mount point of a zone, or `/zone:NAME`. Any other directory is first split off as a zone
    /// with the directory's name.
    pub path: String,
    /// The name that the invited site gets. By default, that site chooses it. A peer of the root zone
    /// with this name can join without being sent the invitation.
    pub peer: Option<String>,
    /// The name of this site, if the zone has no other sites yet. Defaults to `origin`.
    pub known_as: Option<String>,
    /// When the invitation expires if it has not been used. Defaults to 24 hours from now.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
    /// The URL at which the other sites reach this one. Defaults to the URL that they already
    /// know, or else to the setting `public_url`.
    pub url: Option<String>,
    /// The fingerprint of the certificate at that URL, or `system` if a public certificate
    /// authority signed it. Defaults to the node's own certificate.
    pub fingerprint: Option<String>,
}

/// An invitation to keep a copy of a zone.
#[serde_as]
#[derive(Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ReplicaInvitation {
    /// The text to pass to the other site. It is a secret, and is shown only once.
    pub invitation: String,
    /// The id by which the invitation can be withdrawn.
    pub id: String,
    /// The URL that the invitation contains.
    pub url: String,
    /// When the invitation expires.
    #[serde_as(as = "Rfc3339")]
    pub expires: Timestamp,
    /// What the sharer should know before sending the invitation.
    pub notes: Vec<String>,
}

impl std::fmt::Debug for ReplicaInvitation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplicaInvitation")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// Accept an invitation to keep a copy of a zone, and mount that copy.
///
/// The caller must administer the root zone. Repeat the request to finish an interrupted join.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct JoinReplica {
    /// The invitation, or `PEER:/PATH` for one that a peer of the root zone has made for this site.
    pub invitation: String,
    /// The path of the mount point, which must not exist yet. Without it, the copy is not mounted.
    pub path: Option<String>,
    /// The name of this site, unless the invitation gives one. Defaults to a numbered name.
    pub known_as: Option<String>,
    /// Only vote, so that two other sites can outlast the loss of one. A witness has no path.
    #[serde(default)]
    pub witness: bool,
    /// The URL at which the other sites reach this one. Defaults to the setting `public_url`.
    pub url: Option<String>,
    /// The fingerprint of the certificate at that URL, or `system` if a public certificate
    /// authority signed it. Defaults to the node's own certificate.
    pub fingerprint: Option<String>,
}

impl std::fmt::Debug for JoinReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinReplica")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

/// Remove a site from a zone, leave the zone, or withdraw an invitation.
///
/// The site keeps its copy as an independent zone. The caller must administer the root zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveSite {
    /// The name of the zone.
    pub zone: String,
    /// The name of the site, or the id of an invitation. Without it, this site leaves.
    pub site: Option<String>,
    /// Leave even if the other sites cannot be told, or lack changes that were made here.
    #[serde(default)]
    pub force: bool,
}
