//! Requests that set and show quotas, and that explain what takes a zone's storage.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::operation::operations;

operations! { "quotas":
    ListQuotas => Vec<QuotaUse>:
        "list_quotas", Get "/api/v2/quotas", "Quotas/List" [Path(path); FansOut as searches];
    ListInodeQuotas => Vec<QuotaUse>:
        "list_inode_quotas", Get "", "Quotas/ListOfInode" [Zone; Crosses];
    SetQuota => Vec<QuotaUse>:
        "set_quota", Patch "/api/v2/quotas", "Quotas/Set", for_admins [Path(path); FansOut];
    CheckSpace => Vec<QuotaUse>:
        "check_space", Get "/api/v2/quotas/check", "Quotas/Check" [Path(path), retry_with_key; Crosses];
    MeasureStorage => StorageUsage:
        "storage_usage", Get "/api/v2/storage", "Quotas/MeasureStorage", for_admins [Path(path); FansOut as searches];
}

crate::outward! {
    StorageUsage { part largest, part quotas }
    StorageEntry { path path }
}

/// The gRPC metadata in which a streamed write announces the size of its content.
pub const CONTENT_LENGTH_HEADER: &str = "x-nexus-content-length";

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum QuotaKind {
    /// The number of files, directories and links.
    Files,
    /// The total size of the files, excluding earlier versions.
    Bytes,
    /// All bytes that the zone stores, including history, uploads and indexes.
    Storage,
}

/// One limit, and how much of it is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct QuotaUse {
    /// The directory that has the limit, which is `/` for the whole zone.
    pub path: String,
    /// What is limited.
    pub kind: QuotaKind,
    /// The maximum.
    pub limit: u64,
    /// The amount in use. It can exceed a limit that was lowered.
    pub used: u64,
    /// Whether the limit was set for this zone by an administrator of the root zone, so that the
    /// zone's own administrators cannot change it.
    pub imposed: bool,
}

impl QuotaUse {
    /// Returns the amount that is still available.
    #[must_use]
    pub const fn available(&self) -> u64 {
        self.limit.saturating_sub(self.used)
    }
}

/// List the quotas that apply to a path, and how much of each is used.
///
/// An administrator also gets the quotas of the directories below the path.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListQuotas {
    /// The path of a file or directory. Defaults to `/`.
    pub path: Option<String>,
}

/// List the quotas that apply to an inode, as a mount does for `df`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ListInodeQuotas {
    /// The inode number.
    pub ino: u64,
}

/// Change the quota of a directory, or with the path `/` of the whole zone.
///
/// An omitted limit stays as it is, and 0 removes a limit. Data that already exceeds a new limit is
/// kept but cannot grow. Returns the quotas that now apply to the directory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetQuota {
    /// The path of the directory.
    pub path: String,
    /// The maximum number of files, directories and links below the directory.
    pub files: Option<u64>,
    /// The maximum total size of those files in bytes, excluding earlier versions.
    pub bytes: Option<u64>,
    /// The maximum number of bytes that the zone stores. The path must be `/`.
    pub storage: Option<u64>,
}

/// Check that a content of a given size would fit into the quotas, without sending it.
///
/// Fails with the error that the write would get, and otherwise returns the quotas that apply. No
/// space is reserved.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CheckSpace {
    /// The path of the file, which need not exist.
    pub path: String,
    /// The size of the content in bytes.
    pub size: u64,
    /// Whether the content is added to the file instead of replacing it.
    #[serde(default)]
    pub append: bool,
}

/// Show what takes the zone's storage, and what would free it.
///
/// This reads all metadata of the zone, so its duration grows with the zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MeasureStorage {
    /// The directory whose largest entries are listed. Defaults to `/`.
    pub path: Option<String>,
}

/// What a zone stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StorageUsage {
    /// The sum of all parts, in bytes.
    pub bytes: u64,
    /// The bytes of the whole zone and of the subzones below the directory, by purpose.
    pub parts: Vec<StoragePart>,
    /// The 20 entries of the directory that take the most storage, including deleted ones.
    pub largest: Vec<StorageEntry>,
    /// The quotas at, above and below the directory.
    pub quotas: Vec<QuotaUse>,
    /// Whether the zone is so large that the figures come from a sample.
    pub estimated: bool,
}

/// The bytes that a zone stores for one purpose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StoragePart {
    /// `files`, `history`, `garbage`, `uploads`, `executions`, `search`, `sql` or `other`.
    pub name: String,
    /// The size after deduplication and compression.
    pub bytes: u64,
    /// What would free these bytes.
    pub advice: String,
}

/// The bytes that a zone stores for one file or directory tree. Shared content counts for the
/// oldest file that has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StorageEntry {
    /// The current or last path.
    pub path: String,
    /// The bytes of current versions.
    pub bytes: u64,
    /// The bytes that only earlier versions and deleted files need.
    pub history_bytes: u64,
}
