//! Custom metadata and tags.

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
    GetMetadata => Metadata: "metadata", Get "/api/v2/metadata", "Files/GetMetadata" [Path(path) at(at), replica];
    SetMetadata => Changed:
        "set_metadata", Post "/api/v2/metadata", "Files/SetMetadata" [Path(path), retry_with_key];
    GetTags => Tags: "tags", Get "/api/v2/tags", "Files/Tags" [Path(path) at(at), replica];
    SetTags => Changed: "set_tags", Post "/api/v2/tags", "Files/SetTags" [Path(path), retry_with_key];
    Find => EntryPage: "find", Get "/api/v2/find", "" [Zone, replica];
    FindByTag => EntryPage: "find_by_tag", Get "", "Files/FindByTag" [Zone, replica];
    FindByMetadata => EntryPage: "find_by_metadata", Get "", "Files/FindByMetadata" [Zone, replica];
}

/// Custom metadata.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Metadata {
    /// Values by key.
    #[serde_as(as = "BTreeMap<_, TextOrBase64>")]
    pub metadata: BTreeMap<String, Bytes>,
}

/// Tags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Tags {
    /// In byte order.
    pub tags: Vec<String>,
}

/// A file's custom metadata.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetMetadata {
    /// The file or directory.
    pub path: String,
    /// A revision, `>=revision`, or a time.
    #[serde(default)]
    pub at: At,
}

/// Set and remove custom metadata, in one commit.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetMetadata {
    /// The file or directory.
    pub path: String,
    /// Values by key.
    #[serde_as(as = "BTreeMap<_, TextOrBase64>")]
    #[serde(default)]
    pub set: BTreeMap<String, Bytes>,
    /// Keys that go.
    #[serde(default)]
    pub remove: Vec<String>,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// A file's tags.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetTags {
    /// The file or directory.
    pub path: String,
    /// A revision, `>=revision`, or a time.
    #[serde(default)]
    pub at: At,
}

/// Add and remove tags, in one commit.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetTags {
    /// The file or directory.
    pub path: String,
    /// Tags that come.
    #[serde(default)]
    pub add: Vec<String>,
    /// Tags that go.
    #[serde(default)]
    pub remove: Vec<String>,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Find by tag or by custom metadata.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Find {
    /// What has this tag.
    pub tag: Option<String>,
    /// What has this key in its custom metadata.
    pub key: Option<String>,
    /// With `key`: what has this value under it.
    pub value: Option<String>,
    /// Most entries; 1,000 unless given, at most 10,000.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// Everything with a tag.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FindByTag {
    /// The tag.
    pub tag: String,
    /// Most entries; 1,000 unless given, at most 10,000.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// Everything with a key in its custom metadata.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FindByMetadata {
    /// The key.
    pub key: String,
    /// Only what has this value under it.
    #[serde_as(as = "Option<TextOrBase64>")]
    #[serde(default)]
    pub value: Option<Bytes>,
    /// Most entries; 1,000 unless given, at most 10,000.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}
