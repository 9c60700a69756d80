//! Buckets and folders that are mounted in their own layout.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::operation::operations;

operations! { "stores":
    MountStore => StoreMount:
        "mount_store", Post "/api/v2/stores", "Stores/Mount", for_admins [Path(path)];
    ListStores => Vec<StoreMount>:
        "list_stores", Get "/api/v2/stores", "Stores/List", for_admins [Zone];
    UnmountStore => StoreMount:
        "unmount_store", Delete "/api/v2/stores", "Stores/Unmount", for_admins [Path(path)];
    SyncStore => StoreSync:
        "sync_store", Post "/api/v2/stores/sync", "Stores/Sync", for_admins [Path(path)];
}

/// A bucket or folder that shows as a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StoreMount {
    /// The directory.
    pub path: String,
    /// The address of the bucket or folder.
    pub store: String,
    /// Whether writes below the directory are refused.
    pub read_only: bool,
    /// How long a list of names counts as fresh, in milliseconds.
    pub fresh_ms: u64,
}

/// What others have changed in a store, found by a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StoreSync {
    /// Names that are looked at.
    pub names: u64,
    /// Files and folders that are new.
    pub added: u64,
    /// Files with another content.
    pub changed: u64,
    /// Files and folders that have gone.
    pub removed: u64,
    /// Objects whose key is too long for a name of a file. They don't show.
    pub hidden: u64,
    /// Of a shallow comparison: the directories that were not looked into, in order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub directories: Vec<String>,
}

/// Show a bucket or a folder as a directory, in its own layout.
///
/// Its objects are files under their own names, and other programs go on using it. What is written
/// below the directory is written there. What others change shows after a stated time at the latest.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MountStore {
    /// A directory that is empty, or not there yet.
    pub path: String,
    /// The address: `s3://bucket/folder`. It holds no credentials; the node has them.
    pub store: String,
    /// Refuse to write to it.
    #[serde(default)]
    pub read_only: bool,
    /// How long a list of names counts as fresh: 10,000 milliseconds if it is not given.
    pub fresh_ms: Option<u64>,
}

/// The buckets and folders that are mounted.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListStores {}

/// Take a bucket or folder out of the tree. Nothing is removed from it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnmountStore {
    /// The directory.
    pub path: String,
}

/// Compare a mounted bucket or folder, or a directory in it, with what is known of it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SyncStore {
    /// The directory.
    pub path: String,
    /// Only its own names, for who goes through a large store step by step.
    #[serde(default)]
    pub shallow: bool,
}
