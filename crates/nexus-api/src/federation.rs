//! Requests that build one tree out of several zones: mounting, unmounting and splitting, and
//! watching changes across mounts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::formats::CommaSeparator;
use serde_with::{StringWithSeparator, serde_as, skip_serializing_none};

use crate::history::Record;
use crate::keys::NewKey;
use crate::operation::{operations, streams};

operations! { "federation":
    MountZone => ZoneMount: "mount_zone", Post "/api/v2/mounts", "Federation/Mount" [Zone; Stays];
    UnmountZone => ZoneMount: "unmount_zone", Delete "/api/v2/mounts", "Federation/Unmount" [Zone; Stays];
    ListMounts => Vec<ZoneMount>: "list_mounts", Get "/api/v2/mounts", "Federation/ListMounts" [Below(path); FansOut];
    ListRoots => Vec<ZoneMount>:
        "list_roots", Get "/api/v2/mounts/roots", "Federation/ListRoots", for_admins [Zone; Stays];
    SplitZone => ZoneSplit: "split_zone", Post "/api/v2/mounts/split", "Federation/Split", for_admins [Zone; Stays];
    AdoptZone => ZoneMount: "adopt_zone", Post "/api/v2/mounts/adopt", "Federation/Adopt", for_admins [Zone; Stays];
    ReconcileMounts => Reconciled:
        "reconcile_mounts", Post "/api/v2/mounts/reconcile", "Federation/Reconcile", for_admins, with_query
        [Zone; Stays];
}

streams! { "federation":
    WatchTree => TreeEvent: "watch_tree", Get "/api/v2/mounts/watch", "Federation/WatchTree" [Zone; Stays];
}

/// The name of the error context entry that gives the mount point at which an operation stopped.
/// A rename across a mount has it, and corresponds to `EXDEV`.
pub const ZONE_MOUNT: &str = "zone_mount";

/// Accompanies [`ZONE_MOUNT`] if a rename was refused between two zones of one tree.
pub const ONE_TREE: &str = "one_tree";

/// The name of the error context entry that marks a mount as ended for good: it was unmounted, or
/// its share was revoked.
pub const MOUNT_ENDED: &str = "mount_ended";

/// The gRPC header that sends a call into a mounted zone. Its value is a [`ZoneMount::via`], joined
/// with commas. The paths of the call are then relative to the mounted directory.
pub const VIA_HEADER: &str = "x-nexus-via";

/// The response header that lists the mount points whose zones an operation has left out. The paths are
/// percent-encoded and joined with commas. A long list ends with the word `more`.
pub const LEFT_OUT_HEADER: &str = "x-nexus-left-out";

/// The maximum number of mounts that one request crosses.
pub const MOUNT_DEPTH_MAX: usize = 40;

/// The directory in which root administrators see the zones that are not mounted anywhere.
pub const TRASH_DIRECTORY: &str = "/nexus/trash";

/// A directory of a zone that appears in another tree.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneMount {
    /// The path of the mount point.
    pub path: String,
    /// What is mounted, as `ZONE:/path` or `peer.NAME:/path`, with the path that the directory had
    /// when it was mounted.
    pub source: String,
    /// Whether changes through this mount are refused.
    pub read_only: bool,
    /// The inode numbers of the mount points that lead to this mount, ending with its own.
    pub via: Vec<u64>,
    /// The user or agent whose composed root the mount belongs to.
    pub root_of: Option<String>,
    /// Why the caller cannot enter the mount at present.
    pub problem: Option<String>,
}

/// Mount a directory of another zone, or one that a peer has offered.
///
/// Mounting a zone requires an administrator of the root zone, and mounting a peer's directory
/// requires an operator. The administrators of the mounting zone receive a role in a mounted zone;
/// everybody else starts with none.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MountZone {
    /// What to mount: `ZONE`, `ZONE:/path` or `PEER:/path`. With `root_of`, it may also be a plain
    /// path in this zone.
    pub source: String,
    /// The path of the mount point. It must not exist yet; missing parents are created.
    pub path: String,
    /// Refuse all changes through this mount.
    #[serde(default)]
    pub read_only: bool,
    /// Add the mount to the composed root of this user or agent, who then sees nothing else. `path`
    /// must be a single name below `/`.
    pub root_of: Option<String>,
}

/// Remove a mount point. The mounted files are not affected.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnmountZone {
    /// The path of the mount point.
    pub path: String,
    /// Remove the mount from the composed root of this user or agent. The path `/` removes the
    /// whole root, so that they see the zone again.
    pub root_of: Option<String>,
}

/// List the mounts that you can see, including those inside mounted zones.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListMounts {
    /// Only list the mounts below this directory.
    pub path: Option<String>,
    /// Do not contact the mounted zones. The list then lacks their problems and the mounts inside them.
    #[serde(default)]
    pub unchecked: bool,
    /// Which mounts to list.
    #[serde(default)]
    pub only: MountFilter,
}

/// A selection of the mounts below a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MountFilter {
    /// Every mount.
    #[default]
    All,
    /// The subzones, which follow the rules above them, and their own subzones.
    Subzones,
    /// The mounts at which the directory's rules end: all others in its own zone and in those subzones.
    Borders,
    /// The borders that a split made in a release without subzones.
    EarlierSplits,
}

/// List the mounts that make up the composed roots of users and agents.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListRoots {}

/// Turn a directory into a zone of its own, and mount that zone in its place.
///
/// Paths stay the same, and earlier states remain readable by revision or time. The zone is a subzone,
/// which keeps following the roles and other rules above it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SplitZone {
    /// The path of the directory.
    pub path: String,
    /// The name of the new zone. Defaults to the name of the directory.
    pub name: Option<String>,
    /// Make a zone for another owner. It starts with a copy of the roles, and follows no rule above it.
    #[serde(default)]
    pub independent: bool,
}

/// Turn a zone that was split off into a subzone, which follows the roles and other rules above it.
///
/// Whoever has a role above the directory then has it inside, unless the directory is restricted.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AdoptZone {
    /// The path of the mount point.
    pub path: String,
}

/// The result of a split.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ZoneSplit {
    /// The mount that has replaced the directory.
    pub mount: ZoneMount,
    /// The API key of the new zone's first administrator.
    pub key: NewKey,
    /// The number of files, directories and links that moved.
    pub entries: u64,
    /// Descriptions of what works differently after the split.
    pub warnings: Vec<String>,
}

/// Finish interrupted mounts and unmounts in all zones, and report the zones that nothing mounts.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReconcileMounts {}

/// What a reconciliation did and found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Reconciled {
    /// The number of leftover mount records and references that were removed.
    pub removed: u64,
    /// The zones that are neither mounted nor shared.
    pub orphans: Vec<String>,
    /// What could not be checked or removed, and why.
    pub problems: Vec<String>,
}

/// Watch the changes below a directory, including those in mounted zones.
///
/// The response is an endless stream. The events of one zone arrive in order; there is no order
/// between zones.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WatchTree {
    /// The directory to watch. Defaults to `/`.
    pub path: Option<String>,
    /// Resume after the event that had this cursor. By default, the watch starts now.
    pub cursor: Option<String>,
    /// Instead of `path`, an absolute glob that the path or the old path must match.
    #[serde(rename = "pattern", default, deserialize_with = "one_text")]
    #[schemars(with = "String", skip_serializing_if = "Vec::is_empty")]
    pub patterns: Vec<String>,
    /// Only report these kinds of change, separated by commas, such as `file_write,file_delete`.
    #[serde(rename = "kind", default)]
    #[serde_as(as = "StringWithSeparator::<CommaSeparator, String>")]
    pub kinds: Vec<String>,
    /// Only report changes by this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// Only report changes of this session.
    pub session: Option<String>,
    /// Only report changes that are durable.
    #[serde(default)]
    pub durable: bool,
    /// Follow only subzones. Each other mount is named in an event with a `problem`.
    #[serde(default)]
    pub subzones_only: bool,
    /// Start after this revision of the directory's own zone. A `cursor` takes precedence.
    pub after: Option<u64>,
}

fn one_text<'de, D: serde::Deserializer<'de>>(text: D) -> Result<Vec<String>, D::Error> {
    String::deserialize(text).map(|text| vec![text])
}

/// One event of a watch across mounts. The first event has only a cursor.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TreeEvent {
    /// The mount point of the zone that the event concerns, or `/` for the caller's own zone.
    pub mount: String,
    /// The commit. Its revision belongs to that zone.
    pub record: Option<Record>,
    /// What `subzones_only` or `after` leaves out of that zone, or why it cannot be watched at present.
    /// In that case the watch keeps trying, and misses nothing.
    pub problem: Option<String>,
    /// The cursor from which to resume after this event.
    pub cursor: String,
}
