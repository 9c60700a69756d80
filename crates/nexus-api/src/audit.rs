//! The audit log of denied requests, which administrators can read.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "audit":
    ListRefusals => Vec<Refusal>:
        "list_refusals", Get "/api/v2/refusals", "Audit/ListRefusals", for_admins [Zone; Stays];
}

/// A request that was denied because authentication or a permission check failed.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refusal {
    /// When the request was denied.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The caller, as `kind:id`. Absent if the credential was not valid.
    pub actor: Option<String>,
    /// The public id of the API key that the caller used.
    pub key_id: Option<String>,
    /// The id of the request.
    pub request_id: Option<String>,
    /// The operation that was requested.
    pub operation: String,
    /// Why the request was denied, including the path if there is one.
    pub reason: String,
}

/// List denied requests, newest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListRefusals {
    /// Only list the requests of this `user:ID` or `agent:ID`.
    pub actor: Option<String>,
    /// The maximum number of entries to return. Defaults to 1,000.
    pub limit: Option<usize>,
}
