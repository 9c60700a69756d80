//! Requests that manage snapshots. A snapshot is a named revision of a directory.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, OrNever, Rfc3339};
use crate::operation::operations;

operations! { "snapshots":
    CreateSnapshot => Snapshot: "create_snapshot", Post "/api/v2/snapshots", "Snapshots/Create"
        [Path(path); FansOut];
    ListSnapshots => SnapshotPage: "list_snapshots", Get "/api/v2/snapshots", "Snapshots/List" [Below(path); FansOut];
    GetSnapshot => Snapshot: "get_snapshot", Get "/api/v2/snapshots/{name}", "Snapshots/Get"
        [Zone; FansOut, enters(path)];
    UpdateSnapshot => Snapshot: "update_snapshot", Patch "/api/v2/snapshots/{name}", "Snapshots/Update"
        [Zone; FansOut, enters(path)];
    DeleteSnapshot => Snapshot: "delete_snapshot", Delete "/api/v2/snapshots/{name}", "Snapshots/Delete"
        [Zone; FansOut, enters(path)];
}

crate::outward! {
    Snapshot { path path, name actor }
    SnapshotPage { part snapshots }
}

/// A named revision of a directory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Snapshot {
    /// The name of the snapshot. It is accepted wherever a request takes `at`.
    pub name: String,
    /// The number of the snapshot among those of its directory, starting at 1.
    pub number: u64,
    /// The inode number of the directory.
    pub directory: u64,
    /// The path of the directory when the snapshot was created.
    pub path: String,
    /// The revision that the snapshot refers to.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// A description of the snapshot.
    pub description: String,
    /// The tags, sorted in byte order.
    pub tags: Vec<String>,
    /// The principal that created the snapshot, as `kind:id`.
    pub actor: String,
    /// When the snapshot was created.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// Whether the snapshot is protected from deletion and expiry.
    pub pinned: bool,
    /// When the snapshot expires and may be deleted automatically.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
}

/// A page of snapshots.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SnapshotPage {
    /// The snapshots, ordered by name.
    pub snapshots: Vec<Snapshot>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// The properties of a snapshot to create.
#[derive(Clone, Debug, Default)]
pub struct NewSnapshot {
    /// The name of the snapshot. By default, it is generated from the directory's inode number and
    /// the snapshot's number.
    pub name: Option<String>,
    /// A description of the snapshot.
    pub description: String,
    /// Tags by which the snapshot can be found.
    pub tags: Vec<String>,
    /// Whether the snapshot is protected from deletion and expiry.
    pub pinned: bool,
    /// When the snapshot expires and may be deleted automatically.
    pub expires: Option<Timestamp>,
}

/// Create a snapshot of a directory.
///
/// A snapshot copies nothing, so its cost does not depend on the number of files. Its name is
/// accepted wherever a request takes `at`.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateSnapshot {
    /// The path of the directory.
    pub path: String,
    /// The name of the snapshot: 1 to 128 bytes, starting with a letter. By default, a name is
    /// generated.
    pub name: Option<String>,
    /// A description of the snapshot.
    #[serde(default)]
    pub description: String,
    /// Tags by which the snapshot can be found, at most 64.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Whether the snapshot is protected from deletion and expiry.
    #[serde(default)]
    pub pinned: bool,
    /// When the snapshot expires and may be deleted automatically.
    #[serde_as(as = "Option<Rfc3339>")]
    #[serde(default)]
    pub expires: Option<Timestamp>,
    /// Also include the independent zones of this cluster that are mounted below the directory, where
    /// the caller may write. Subzones are always included.
    #[serde(default)]
    pub cross_mounts: bool,
}

/// List snapshots, ordered by name.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListSnapshots {
    /// Only list snapshots of the directory that has this path now, or had it when the snapshot was
    /// created.
    pub path: Option<String>,
    /// Only list snapshots with this tag.
    pub tag: Option<String>,
    /// The maximum number of snapshots to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Show a snapshot.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetSnapshot {
    /// The name of the snapshot.
    pub name: String,
    /// The directory of the snapshot. It is needed only if the name is ambiguous, or
    /// if the users of an independent zone created the snapshot.
    pub path: Option<String>,
}

/// Change the description, tags, pin or expiry of a snapshot.
///
/// Omitted fields are left unchanged.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateSnapshot {
    /// The name of the snapshot.
    pub name: String,
    /// The directory of the snapshot. It is needed only if the name is ambiguous, or
    /// if the users of an independent zone created the snapshot.
    pub path: Option<String>,
    /// The new description.
    pub description: Option<String>,
    /// The new tags, which replace all existing ones.
    pub tags: Option<Vec<String>>,
    /// Whether the snapshot is protected from deletion and expiry.
    pub pinned: Option<bool>,
    /// The new expiry time, or `null` for a snapshot that never expires.
    #[serde_as(as = "OrNever")]
    #[serde(default)]
    pub expires: Option<Option<Timestamp>>,
}

/// Delete a snapshot, which must not be pinned.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeleteSnapshot {
    /// The name of the snapshot.
    pub name: String,
    /// The directory of the snapshot. It is needed only if the name is ambiguous, or
    /// if the users of an independent zone created the snapshot.
    pub path: Option<String>,
}
