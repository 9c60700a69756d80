//! Requests that manage public links, which give read access to a file or directory without an API
//! key.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "links":
    CreatePublicLink => PublicLink:
        "create_public_link", Post "/api/v2/public-links", "Links/Create" [Path(path); Follows];
    ListPublicLinks => Vec<PublicLink>:
        "list_public_links", Get "/api/v2/public-links", "Links/List" [Zone; Stays];
    RevokePublicLink => PublicLink:
        "revoke_public_link", Delete "/api/v2/public-links/{id}", "Links/Revoke" [Zone; Stays];
}

/// A URL at which a file or directory can be read without an API key.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PublicLink {
    /// The public id of the link.
    pub id: String,
    /// The path of the file or directory that the link shares.
    pub path: String,
    /// The principal that created the link, as `kind:id`. The link shows only what this principal
    /// may read.
    pub maker: String,
    /// Whether the link requires a password.
    pub has_password: bool,
    /// When the link expires.
    #[serde_as(as = "Option<Rfc3339>")]
    pub until: Option<Timestamp>,
    /// The URL of the link, returned only when the link is created. Unless the `public_url` setting
    /// is set, it is a path relative to the node's URL.
    pub address: Option<String>,
    /// Human-readable warnings about restricted files that the link exposes, returned when the link
    /// is created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Create a URL at which a file or directory can be read without an API key. Only its owners may do
/// this.
///
/// The link shows whatever you may read at that path at the time of each request.
#[serde_as]
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreatePublicLink {
    /// The path of the file or directory that the link shares.
    pub path: String,
    /// When the link expires. By default it never does.
    #[serde_as(as = "Option<Rfc3339>")]
    pub until: Option<Timestamp>,
    /// A password that the link requires through HTTP Basic authentication, with any user name.
    pub password: Option<String>,
}

/// List the public links that you created. Administrators see all links.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListPublicLinks {}

/// Revoke a public link, with immediate effect. Its creator and the owners of the shared path may
/// do this.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RevokePublicLink {
    /// The public id of the link.
    pub id: String,
}

/// What a zone is asked about the path of a link.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkCheck {
    /// Whether the caller owns it.
    Owner,
    /// Which restricted directories the link exposes.
    Exposure,
}

/// The file or directory that a link shows.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LinkTarget {
    /// Its path, with symbolic links resolved.
    pub path: String,
    /// Its creator.
    pub maker: String,
    /// The references of the mounts on the path, other than subzones.
    pub borders: Vec<String>,
    /// For [`LinkCheck::Exposure`], the restricted directories that the caller can read in it.
    pub restricted: Vec<String>,
}

crate::outward! { LinkTarget { path path, name maker, path restricted } }
