//! The trail of refusals, for administrators.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "audit":
    ListRefusals => Vec<Refusal>:
        "list_refusals", Get "/api/v2/refusals", "Audit/ListRefusals", for_admins [Zone];
}

/// A request that was refused for who sent it.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refusal {
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// Who, as `kind:id`; nobody if the credential was none.
    pub actor: Option<String>,
    /// With which key.
    pub key_id: Option<String>,
    /// The id of the request.
    pub request_id: Option<String>,
    /// What was asked.
    pub operation: String,
    /// Why not, with the path if there is one.
    pub reason: String,
}

/// Who was refused what, the newest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListRefusals {
    /// Only of this `user:ID` or `agent:ID`.
    pub actor: Option<String>,
    /// At most so many; 1,000 unless given.
    pub limit: Option<usize>,
}
