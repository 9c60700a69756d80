//! Snapshots: named revisions of a directory.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, OrNever, Rfc3339};
use crate::operation::operations;

operations! { "snapshots":
    CreateSnapshot => Snapshot: "create_snapshot", Post "/api/v2/snapshots", "Snapshots/Create" [Path(path)];
    ListSnapshots => SnapshotPage: "list_snapshots", Get "/api/v2/snapshots", "Snapshots/List" [Below(path)];
    GetSnapshot => Snapshot: "get_snapshot", Get "/api/v2/snapshots/{name}", "Snapshots/Get" [Zone];
    UpdateSnapshot => Snapshot: "update_snapshot", Patch "/api/v2/snapshots/{name}", "Snapshots/Update" [Zone];
    DeleteSnapshot => Snapshot: "delete_snapshot", Delete "/api/v2/snapshots/{name}", "Snapshots/Delete" [Zone];
}

/// A named revision of a directory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Snapshot {
    /// Its name: a point in time wherever an `at` is.
    pub name: String,
    /// Counts the snapshots of the directory, from 1.
    pub number: u64,
    /// The inode of the directory.
    pub directory: u64,
    /// Where the directory was then.
    pub path: String,
    /// The state that it names.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// What it is for.
    pub description: String,
    /// In byte order.
    pub tags: Vec<String>,
    /// Who made it, as `kind:id`.
    pub actor: String,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// It can neither be deleted nor expire.
    pub pinned: bool,
    /// When it may go by itself, if ever.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
}

/// A page of snapshots.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SnapshotPage {
    /// By name.
    pub snapshots: Vec<Snapshot>,
    /// Give this as `cursor` for the next page; none after the last.
    pub next: Option<String>,
}

/// A snapshot to be made.
#[derive(Clone, Debug, Default)]
pub struct NewSnapshot {
    /// Its name; one is made of the directory's number and its own unless given.
    pub name: Option<String>,
    /// What it is for.
    pub description: String,
    /// To find it by.
    pub tags: Vec<String>,
    /// It can neither be deleted nor expire.
    pub pinned: bool,
    /// When it may go by itself.
    pub expires: Option<Timestamp>,
}

/// Make a snapshot of a directory.
///
/// It copies nothing, and costs the same for any number of files. Its name is a point in time
/// wherever `at` is.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateSnapshot {
    /// The directory.
    pub path: String,
    /// 1 to 128 bytes, beginning with a letter; made up unless given.
    pub name: Option<String>,
    /// What it is for.
    #[serde(default)]
    pub description: String,
    /// At most 64.
    #[serde(default)]
    pub tags: Vec<String>,
    /// It can neither be deleted nor expire.
    #[serde(default)]
    pub pinned: bool,
    /// When it may go by itself.
    #[serde_as(as = "Option<Rfc3339>")]
    #[serde(default)]
    pub expires: Option<Timestamp>,
}

/// The snapshots, by name.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListSnapshots {
    /// Of the directory at this path, now or when they were made.
    pub path: Option<String>,
    /// With this tag.
    pub tag: Option<String>,
    /// Most snapshots; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// A snapshot.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetSnapshot {
    /// Its name.
    pub name: String,
}

/// Change what is said of a snapshot.
///
/// What is left out stays.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateSnapshot {
    /// Its name.
    pub name: String,
    /// What it is for.
    pub description: Option<String>,
    /// All its tags.
    pub tags: Option<Vec<String>>,
    /// Whether it is held against deletion and expiry.
    pub pinned: Option<bool>,
    /// `null`: it goes no more by itself.
    #[serde_as(as = "OrNever")]
    #[serde(default)]
    pub expires: Option<Option<Timestamp>>,
}

/// Delete a snapshot, which must not be pinned.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeleteSnapshot {
    /// Its name.
    pub name: String,
}
