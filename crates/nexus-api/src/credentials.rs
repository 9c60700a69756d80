//! Credentials of outside stores, for administrators.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::serde_as;

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "credentials":
    SetCredential => Credential:
        "set_credential", Put "/api/v2/credentials/{name}", "Credentials/Set", for_admins [Zone];
    ListCredentials => Vec<Credential>:
        "list_credentials", Get "/api/v2/credentials", "Credentials/List", for_admins [Zone];
    RemoveCredential => Credential:
        "remove_credential", Delete "/api/v2/credentials/{name}", "Credentials/Remove", for_admins [Zone];
}

/// A credential of a bucket; never its secret.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Credential {
    /// As in `s3://bucket?credentials=NAME`.
    pub name: String,
    /// The fingerprint of the node's key that opens it.
    pub sealed_by: String,
    /// When it was set.
    #[serde_as(as = "Rfc3339")]
    pub changed: Timestamp,
}

/// Keep a credential of a bucket, encrypted. Mounted stores use it from their next request on.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetCredential {
    /// What addresses call it.
    pub name: String,
    /// Lines like `AWS_ACCESS_KEY_ID=...`, or the key of a service account of Google.
    pub secret: String,
}

/// The credentials of buckets that are kept.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListCredentials {}

/// Forget a credential of a bucket.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveCredential {
    /// Which.
    pub name: String,
}
