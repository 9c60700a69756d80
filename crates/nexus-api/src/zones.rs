//! Requests with which administrators of the root zone manage a node's other zones. A zone is an
//! independent tree with its own history, keys and quota.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::keys::NewKey;
use crate::operation::operations;

operations! { "zones":
    CreateZone => NewKey:
        "create_zone", Post "/api/v2/zones", "Zones/Create", for_admins [Zone; Stays];
    ListZones => Vec<ZoneInfo>:
        "list_zones", Get "/api/v2/zones", "Zones/List", for_admins [Zone; Stays];
    DescribeZone => ZoneInfo:
        "describe_zone", Get "/api/v2/zones/{name}", "Zones/Describe", for_admins [Zone; Stays];
    UpdateZone => ZoneInfo:
        "update_zone", Patch "/api/v2/zones/{name}", "Zones/Update", for_admins [Zone; Stays];
    DestroyZone => ZoneInfo:
        "destroy_zone", Delete "/api/v2/zones/{name}", "Zones/Destroy", for_admins [Zone; Stays];
}

/// The limits on a zone's size and request rate. An omitted field means no limit.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
pub struct Quota {
    /// The maximum number of files, directories and links.
    pub files: Option<u64>,
    /// The maximum total size of the files in bytes, excluding earlier versions.
    pub bytes: Option<u64>,
    /// The maximum number of requests per second, across all keys of the zone.
    pub requests_per_second: Option<u32>,
}

/// A zone. It has its own files, keys, users and history.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneInfo {
    /// The name of the zone.
    pub name: String,
    /// A description of the zone.
    pub description: String,
    /// When the zone was created.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// The limits of the zone.
    pub quota: Quota,
    /// The number of files that count against the quota. Listings include it only for zones that
    /// are open.
    pub files: Option<u64>,
    /// The number of bytes that count against the quota. Listings include it only for zones that
    /// are open.
    pub bytes: Option<u64>,
    /// The maximum number of bytes that the zone stores, including history, uploads and indexes.
    pub storage_quota: Option<u64>,
    /// The number of bytes that count against the storage quota, if the zone has one and is open.
    pub storage: Option<u64>,
}

/// Create a zone, and return the API key of its first administrator.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateZone {
    /// The name of the zone: up to 63 lower-case letters, digits and hyphens.
    pub name: String,
    /// A description of the zone.
    pub description: Option<String>,
    /// The limits of the zone.
    #[serde(default)]
    pub quota: Quota,
    /// Also mount the new zone at this path, which must not exist yet.
    pub at: Option<String>,
    /// The maximum number of bytes that the zone stores, including history, uploads and indexes.
    pub storage_quota: Option<u64>,
}

/// List all zones except the root zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListZones {}

/// Show a zone with its quota and usage. The zone's own administrators may also do this.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DescribeZone {
    /// The name of the zone.
    pub name: String,
}

/// Change the description or the quota of a zone.
///
/// If the zone already exceeds a new limit, its data is kept but cannot grow.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateZone {
    /// The name of the zone.
    pub name: String,
    /// The new description.
    pub description: Option<String>,
    /// The limits to change. A value of 0 removes that limit.
    #[serde(default)]
    pub quota: Quota,
    /// The new maximum number of bytes that the zone stores. A value of 0 removes the limit.
    pub storage_quota: Option<u64>,
}

/// Destroy a zone with all its files, history and keys. This cannot be undone.
///
/// The request is refused while the zone is mounted anywhere or shared with a peer.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DestroyZone {
    /// The name of the zone.
    pub name: String,
    /// The name of the zone again, as confirmation.
    pub confirm: String,
}

/// The name of the zone that every node has.
pub const ROOT_ZONE: &str = "root";

/// Splits a path of the form `/zone:NAME/rest` into the zone name and `/rest`. Returns `None` if
/// the path names no zone.
#[must_use]
pub fn split_zone(path: &str) -> Option<(&str, &str)> {
    let named = path.strip_prefix("/zone:")?;
    Some(
        named
            .find('/')
            .map_or((named, "/"), |end| named.split_at(end)),
    )
}

/// Options for exporting a zone archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExportOptions {
    /// Include the zone's settings, among them the hashes of its API keys. A zone restored from the
    /// archive then accepts the same keys.
    pub secrets: bool,
}
