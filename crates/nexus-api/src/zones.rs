//! The zones of a node, which the administrators of its root zone manage.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::keys::NewKey;
use crate::operation::operations;

operations! { "zones":
    CreateZone => NewKey:
        "create_zone", Post "/api/v2/zones", "Zones/Create", for_admins [Zone];
    ListZones => Vec<ZoneInfo>:
        "list_zones", Get "/api/v2/zones", "Zones/List", for_admins [Zone];
    DescribeZone => ZoneInfo:
        "describe_zone", Get "/api/v2/zones/{name}", "Zones/Describe", for_admins [Zone];
    UpdateZone => ZoneInfo:
        "update_zone", Patch "/api/v2/zones/{name}", "Zones/Update", for_admins [Zone];
    DestroyZone => ZoneInfo:
        "destroy_zone", Delete "/api/v2/zones/{name}", "Zones/Destroy", for_admins [Zone];
}

/// How much a zone may hold and be asked. Where nothing is given there is no limit.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
pub struct Quota {
    /// Files, directories and links.
    pub files: Option<u64>,
    /// The sizes of its files together, without their earlier versions.
    pub bytes: Option<u64>,
    /// Of all its keys together.
    pub requests_per_second: Option<u32>,
}

/// A zone beside the root zone: files, keys, users and history of its own.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneInfo {
    /// Its name.
    pub name: String,
    /// What it is for.
    pub description: String,
    /// Since when it is there.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// Its limits.
    pub quota: Quota,
    /// How many files count against them; a list tells it of open zones only.
    pub files: Option<u64>,
    /// And how many bytes.
    pub bytes: Option<u64>,
}

/// Make a zone; answers its first administrator's key.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateZone {
    /// Up to 63 small letters, digits and hyphens.
    pub name: String,
    /// What it is for.
    pub description: Option<String>,
    /// Its limits.
    #[serde(default)]
    pub quota: Quota,
}

/// The zones beside the root zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListZones {}

/// A zone with its quota and how much of that is used; also for its own administrators.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DescribeZone {
    /// Which.
    pub name: String,
}

/// Change the description or the quota of a zone.
///
/// What is over a new limit stays, and nothing is added to it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateZone {
    /// Which.
    pub name: String,
    /// What it is for.
    pub description: Option<String>,
    /// The limits that change; 0 lifts one.
    #[serde(default)]
    pub quota: Quota,
}

/// Destroy a zone with all its files, history and keys. This cannot be undone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DestroyZone {
    /// Which.
    pub name: String,
    /// The name once more.
    pub confirm: String,
}

/// The zone that every node has.
pub const ROOT_ZONE: &str = "root";

/// The zone that a path or an address begins with, as in `/zone:NAME/rest`, and the rest from its slash on.
#[must_use]
pub fn split_zone(path: &str) -> Option<(&str, &str)> {
    let named = path.strip_prefix("/zone:")?;
    Some(
        named
            .find('/')
            .map_or((named, "/"), |end| named.split_at(end)),
    )
}

/// What an archive has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExportOptions {
    /// With the settings of the zone, among them the hashes of its keys: a zone that is restored
    /// from it takes the same keys.
    pub secrets: bool,
}
