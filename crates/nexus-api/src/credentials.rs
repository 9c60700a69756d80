//! Requests that manage the stored credentials of external buckets. They require admin rights.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::serde_as;

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "credentials":
    SetCredential => Credential:
        "set_credential", Put "/api/v2/credentials/{name}", "Credentials/Set", for_admins [Zone; Stays];
    ListCredentials => Vec<Credential>:
        "list_credentials", Get "/api/v2/credentials", "Credentials/List", for_admins [Zone; Stays];
    RemoveCredential => Credential:
        "remove_credential", Delete "/api/v2/credentials/{name}", "Credentials/Remove", for_admins [Zone; Stays];
}

/// A stored credential for a bucket. The secret is never returned.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Credential {
    /// The name by which URLs refer to the credential, as in `s3://bucket?credentials=NAME`.
    pub name: String,
    /// The fingerprint of the node's encryption key that decrypts the credential.
    pub sealed_by: String,
    /// When the credential was last set.
    #[serde_as(as = "Rfc3339")]
    pub changed: Timestamp,
}

/// Store an encrypted credential for a bucket. Attached stores use it from their next request.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetCredential {
    /// The name by which bucket URLs refer to the credential.
    pub name: String,
    /// Lines such as `AWS_ACCESS_KEY_ID=...`, or a Google service account key.
    pub secret: String,
}

/// List the stored bucket credentials.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListCredentials {}

/// Remove a stored bucket credential.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveCredential {
    /// The name of the credential.
    pub name: String,
}
