//! The service rows in which a zone keeps its mounts, the references to it, and its peers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use nexus_api::{MountFilter, Role, ZoneMount, proposal_paths};
use nexus_client::Client;
use nexus_service_api::{Revocation, Service, guest};
use nexus_services::register::Registered;
use nexus_services::vault::StoredSecret;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::incarnations::Known;

/// A mount, as the zone that contains the mount point records it. The row is named by `ino`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MountRecord {
    /// The inode of the mount point. A mount in a composed root has a number, but no inode.
    pub ino: u64,
    /// The id of the [`Reference`] in the target. It is random and never reused, so a later zone
    /// with the same name is not mistaken for the target.
    pub reference: String,
    pub target: Target,
    /// The path of the mounted directory in the target when it was mounted.
    pub directory: String,
    pub read_only: bool,
    pub created_by: String,
    /// The composed root that the mount belongs to, if it is not in the zone's tree.
    pub root: Option<RootEntry>,
    pub split: Option<SplitRecord>,
    /// Whether the mount leads nowhere, and waits for its reference to be released.
    pub is_ended: bool,
    #[serde(skip)]
    pub relaxed_writes: Arc<RelaxedWrites>,
    #[serde(skip)]
    pub handed_down: Arc<crate::mounts::rules::HandedDown>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Target {
    /// Another zone of this node or cluster.
    Zone(String),
    Peer(String),
    /// The zone itself, for a directory in a composed root.
    Here,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RootEntry {
    /// The user or agent, as `kind:id`.
    pub actor: String,
    pub path: String,
}

/// The origin of a mount that a split made.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SplitRecord {
    /// The inode of the directory that became the zone.
    pub former: u64,
    /// The revisions up to this one belong to the zone that has the mount point.
    pub revision: u64,
    /// The new zone's revision when the copy was complete, or 0 for an earlier split.
    #[serde(default)]
    pub copied_until: u64,
    #[serde(default)]
    pub kind: SplitKind,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SplitKind {
    /// The zone is independent because the release that made it had no subzones.
    #[default]
    Earlier,
    Independent,
    Subzone,
}

/// Counts the changes through a mount that may not be durable yet.
#[derive(Default)]
pub(crate) struct RelaxedWrites {
    pub made: AtomicU64,
    pub synced: AtomicU64,
    /// Whether changes from before this zone was opened here may be missing from the count.
    pub is_incomplete: AtomicBool,
}

/// Separates the random part of a reference's id from the site.
pub(crate) const AT_SITE: char = '@';

/// Returns the site that made a reference, if it is for a mount in a zone that spans sites.
pub(crate) fn site_of(reference: &str) -> Option<&str> {
    reference.split_once(AT_SITE).map(|(_, site)| site)
}

impl MountRecord {
    /// Returns the site that made the mount, if the zone spanned sites at that time.
    pub(crate) fn site(&self) -> Option<&str> {
        site_of(&self.reference)
    }

    /// Returns whether the target follows the rules above the mount point.
    pub(crate) fn is_subzone(&self) -> bool {
        // Another site may have written the row.
        self.split.is_some_and(|it| it.kind == SplitKind::Subzone) && self.site().is_none()
    }

    pub(crate) fn is_among(&self, filter: MountFilter) -> bool {
        match filter {
            MountFilter::All => true,
            MountFilter::Subzones => self.is_subzone(),
            MountFilter::Borders => !self.is_subzone(),
            MountFilter::EarlierSplits => {
                self.split.is_some_and(|it| it.kind == SplitKind::Earlier)
            }
        }
    }

    /// Returns the name under which the target's users appear in this zone.
    pub(crate) fn label(&self) -> Option<String> {
        match &self.target {
            Target::Zone(name) => Some(name.clone()),
            Target::Peer(name) => Some([guest::PEER, name].concat()),
            Target::Here => None,
        }
    }

    pub(crate) fn describe(&self, path: String) -> ZoneMount {
        ZoneMount {
            path,
            source: match self.label() {
                Some(label) => format!("{label}:{}", proposal_paths::ordinary(&self.directory)),
                None => self.directory.clone(),
            },
            read_only: self.read_only,
            via: vec![self.ino],
            root_of: self.root.as_ref().map(|root| root.actor.clone()),
            problem: None,
        }
    }
}

/// The permission to mount one directory of this zone. The row is named by `id`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Reference {
    pub id: String,
    /// The inode of the directory.
    pub directory: u64,
    /// The zone, or `peer.NAME`. `None` for an invitation that any cluster may accept.
    pub holder: Option<String>,
    pub read_only: bool,
    pub created_by: String,
    pub kind: ReferenceKind,
    #[serde(skip)]
    pub revocation: Revocation,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReferenceKind {
    /// Another zone of this node or cluster mounts the directory.
    Local,
    Invited(Invited),
    /// A peer has accepted the invitation.
    Accepted {
        credential_hash: String,
        /// The subject that the invitation gave a role, as `kind:id`.
        subject: String,
        role: Role,
    },
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Invited {
    pub secret_hash: String,
    /// In nanoseconds since the Unix epoch.
    pub expires: i64,
    pub role: Role,
    pub everyone: bool,
    /// The API key with which the invitation was made.
    pub key_id: Option<String>,
    /// Whether that key was an administrator's.
    pub by_admin: bool,
}

/// A cluster whose directories this zone mounts. The row is named by the peer's name.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PeerRecord {
    pub address: Address,
    /// The peer's zone that shares the directories.
    pub zone: String,
    /// The secret by which the peer recognises this zone. Each share's credential is derived from it.
    pub secret: StoredSecret,
    #[serde(skip)]
    pub connection: Arc<Mutex<Connection>>,
}

#[derive(Default)]
pub(crate) enum Connection {
    #[default]
    Closed,
    Open(Client),
    /// The peer did not answer at this time.
    Lost(Instant),
}

/// Where a cluster is reached. As a row, it says where this zone has moved.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Address {
    pub url: String,
    /// `None` if a public authority signed the certificate, or the URL is on this machine.
    pub fingerprint: Option<String>,
    /// Whether a certificate from one of the system's authorities is accepted besides the pinned one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_renewable: bool,
}

/// A cluster that mounts directories of this zone. The row is named by the peer's name.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PeerKey {
    pub secret_hash: String,
    #[serde(default)]
    pub incarnations: Known,
}

/// Marks a user or agent as having a composed root, even one without mounts. The row is named by
/// the actor.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RootRecord {}

macro_rules! registered {
    ($($record:ty: $name:literal, $noun:literal, secret = $secret:literal;)*) => {$(
        impl Registered for $record {
            const SERVICE: Service = Service { name: $name, secret: $secret };
            const NOUN: &'static str = $noun;
        }
    )*};
}

registered! {
    MountRecord: "mounts", "mount", secret = false;
    Reference: "references", "reference", secret = false;
    RootRecord: "roots", "root", secret = false;
    PeerRecord: "peers", "peer", secret = true;
    PeerKey: "peerkeys", "peer", secret = true;
    Address: "locations", "location", secret = true;
}
