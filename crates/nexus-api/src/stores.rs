//! Requests that manage attached stores. An attached store is an external bucket or folder that
//! appears as a directory and keeps its own layout.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "stores":
    MountStore => StoreMount:
        "mount_store", Post "/api/v2/stores", "Stores/Mount", for_admins [Path(path); Stays];
    ListStores => Vec<StoreMount>:
        "list_stores", Get "/api/v2/stores", "Stores/List", for_admins [Zone; Stays];
    UnmountStore => StoreMount:
        "unmount_store", Delete "/api/v2/stores", "Stores/Unmount", for_admins [Path(path); Stays];
    SyncStore => StoreSync:
        "sync_store", Post "/api/v2/stores/sync", "Stores/Sync", for_admins [Path(path); Stays];
}

/// An external bucket or folder that is attached as a directory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StoreMount {
    /// The directory at which the store is attached.
    pub path: String,
    /// The URL of the bucket or folder.
    pub store: String,
    /// Whether writes below the directory are rejected.
    pub read_only: bool,
    /// How long a listing of the store is cached, in milliseconds.
    pub fresh_ms: u64,
    /// What this kind of store cannot promise. Only the response to attaching it has these sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub caveats: Vec<String>,
    /// The last error, if the store could not be reached or refused the node when it was last used.
    pub problem: Option<String>,
    /// When the node first noticed that outage.
    #[serde_as(as = "Option<Rfc3339>")]
    pub problem_since: Option<Timestamp>,
}

/// The external changes that a scan of an attached store found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreSync {
    /// The number of names that were examined.
    pub names: u64,
    /// The number of files and directories that were added.
    pub added: u64,
    /// The number of files whose content changed.
    pub changed: u64,
    /// The number of files and directories that were removed.
    pub removed: u64,
    /// The number of objects that are hidden because their object key is too long for a file name.
    pub hidden: u64,
    /// After a shallow scan, the subdirectories that were not scanned, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directories: Vec<String>,
}

/// Attach an external bucket or folder as a directory, keeping its own layout.
///
/// Its objects appear as files under their own names, and other programs can continue to use it.
/// Writes below the directory go to the store. External changes become visible within `fresh_ms`.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MountStore {
    /// The directory at which to attach the store. It must be empty or not exist.
    pub path: String,
    /// The URL of the store, such as `s3://bucket/folder`. It contains no secrets; the node holds
    /// the credentials.
    pub store: String,
    /// Reject writes to the store.
    #[serde(default)]
    pub read_only: bool,
    /// How long a listing of the store is cached, in milliseconds. Defaults to 10,000.
    pub fresh_ms: Option<u64>,
}

/// List the attached stores.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListStores {
    /// Contact each store first, for up to 15 seconds, so that `problem` is up to date.
    #[serde(default)]
    pub check: bool,
}

/// Detach a store from the tree. Nothing is deleted from the store.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnmountStore {
    /// The directory at which the store is attached.
    pub path: String,
}

/// Scan an attached store, or a directory in it, for changes made by other programs.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SyncStore {
    /// The directory to scan.
    pub path: String,
    /// Do not scan subdirectories. This lets a client scan a large store in steps.
    #[serde(default)]
    pub shallow: bool,
}
