//! Links that people without a key can follow.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "links":
    CreatePublicLink => PublicLink:
        "create_public_link", Post "/api/v2/public-links", "Links/Create" [Path(path)];
    ListPublicLinks => Vec<PublicLink>:
        "list_public_links", Get "/api/v2/public-links", "Links/List" [Zone];
    RevokePublicLink => PublicLink:
        "revoke_public_link", Delete "/api/v2/public-links/{id}", "Links/Revoke" [Zone];
}

/// An address at which a file or directory is read without a key.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PublicLink {
    /// Its public id.
    pub id: String,
    /// What it shows.
    pub path: String,
    /// With whose eyes, as `kind:id`.
    pub maker: String,
    /// Whether it asks for one.
    pub has_password: bool,
    /// When it ends.
    #[serde_as(as = "Option<Rfc3339>")]
    pub until: Option<Timestamp>,
    /// Told once, when it is made. Without the setting `public_url` it is only what follows the node's URL.
    pub address: Option<String>,
    /// For people to read, when it is made: the restricted files that it shows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Make an address at which a file or directory is read without a key. For its owners.
///
/// It shows what you may read at that path at the moment of each request.
#[serde_as]
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreatePublicLink {
    /// What.
    pub path: String,
    /// When it ends; never unless given.
    #[serde_as(as = "Option<Rfc3339>")]
    pub until: Option<Timestamp>,
    /// Asked for by Basic authentication, with any name.
    pub password: Option<String>,
}

/// The links that you have made; for administrators, all.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListPublicLinks {}

/// End a link, at once. For its maker and the owners of what it shows.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RevokePublicLink {
    /// Which.
    pub id: String,
}
