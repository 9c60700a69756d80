//! Requests that read, set and search the custom metadata and tags of files.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_kernel::Durability;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::serde_as;

use crate::changes::Changed;
use crate::files::{At, EntryPage};
use crate::json::{Acknowledged, TextOrBase64};
use crate::operation::operations;

operations! { "metadata":
    GetMetadata => Metadata: "metadata", Get "/api/v2/metadata", "Files/GetMetadata"
        [Path(path) at(at), replica; Crosses];
    SetMetadata => Changed:
        "set_metadata", Post "/api/v2/metadata", "Files/SetMetadata"
        [Path(path), retry_with_key; Crosses, durability(durability)];
    GetTags => Tags: "tags", Get "/api/v2/tags", "Files/Tags" [Path(path) at(at), replica; Crosses];
    SetTags => Changed: "set_tags", Post "/api/v2/tags", "Files/SetTags"
        [Path(path), retry_with_key; Crosses, durability(durability)];
    Find => EntryPage: "find", Get "/api/v2/find", "" [Zone, replica; Stays];
    FindByTag => EntryPage: "find_by_tag", Get "", "Files/FindByTag" [Zone, replica; FansOut, searches(path_prefix)];
    FindByMetadata => EntryPage: "find_by_metadata", Get "", "Files/FindByMetadata"
        [Zone, replica; FansOut, searches(path_prefix)];
}

/// The custom metadata of a file or directory.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Metadata {
    /// The values, by key.
    #[serde_as(as = "BTreeMap<_, TextOrBase64>")]
    pub metadata: BTreeMap<String, Bytes>,
}

/// The tags of a file or directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Tags {
    /// The tags, sorted in byte order.
    pub tags: Vec<String>,
}

/// Show the custom metadata of a file or directory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetMetadata {
    /// The path of the file or directory.
    pub path: String,
    /// The state to read: a revision, `>=revision`, a time or a snapshot name. Defaults to the
    /// latest state.
    #[serde(default)]
    pub at: At,
}

/// Set and remove custom metadata, in one commit.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetMetadata {
    /// The path of the file or directory.
    pub path: String,
    /// The values to set, by key.
    #[serde_as(as = "BTreeMap<_, TextOrBase64>")]
    #[serde(default)]
    pub set: BTreeMap<String, Bytes>,
    /// The keys to remove.
    #[serde(default)]
    pub remove: Vec<String>,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Show the tags of a file or directory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetTags {
    /// The path of the file or directory.
    pub path: String,
    /// The state to read: a revision, `>=revision`, a time or a snapshot name. Defaults to the
    /// latest state.
    #[serde(default)]
    pub at: At,
}

/// Add and remove tags, in one commit.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetTags {
    /// The path of the file or directory.
    pub path: String,
    /// The tags to add.
    #[serde(default)]
    pub add: Vec<String>,
    /// The tags to remove.
    #[serde(default)]
    pub remove: Vec<String>,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Find files and directories by tag or by custom metadata.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Find {
    /// Find entries that have this tag.
    pub tag: Option<String>,
    /// Find entries that have this key in their custom metadata.
    pub key: Option<String>,
    /// Only find entries in which `key` has this value.
    pub value: Option<String>,
    /// The maximum number of entries to return. Defaults to 1,000; at most 10,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
    /// Only find entries at or below this path. Symbolic links in it are not followed.
    pub path_prefix: Option<String>,
}

/// Find the files and directories that have a tag.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FindByTag {
    /// The tag to find.
    pub tag: String,
    /// The maximum number of entries to return. Defaults to 1,000; at most 10,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
    /// Only find entries at or below this path. Symbolic links in it are not followed.
    pub path_prefix: Option<String>,
}

/// Find the files and directories that have a key in their custom metadata.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FindByMetadata {
    /// The metadata key to find.
    pub key: String,
    /// Only find entries in which `key` has this value.
    #[serde_as(as = "Option<TextOrBase64>")]
    #[serde(default)]
    pub value: Option<Bytes>,
    /// The maximum number of entries to return. Defaults to 1,000; at most 10,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
    /// Only find entries at or below this path. Symbolic links in it are not followed.
    pub path_prefix: Option<String>,
}
