//! Keys: the credentials that callers come with.

use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Error, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{OrNever, Rfc3339};
use crate::operation::operations;

operations! { "keys":
    Whoami => Identity: "whoami", Get "/api/v2/whoami", "Admin/Whoami" [Zone];
    CreateKey => NewKey: "create_key", Post "/api/v2/keys", "Admin/CreateKey", for_admins [Zone];
    ListKeys => KeyPage: "list_keys", Get "/api/v2/keys", "Admin/ListKeys", for_admins [Zone];
    GetKey => Key: "get_key", Get "/api/v2/keys/{key_id}", "Admin/GetKey", for_admins [Zone];
    UpdateKey => Key: "update_key", Patch "/api/v2/keys/{key_id}", "Admin/UpdateKey", for_admins [Zone];
    LimitKey => Key: "limit_key", Put "/api/v2/keys/{key_id}/rate", "Admin/LimitKey", for_admins [Zone];
    RevokeKey => Key: "revoke_key", Delete "/api/v2/keys/{key_id}", "Admin/RevokeKey" [Zone];
    Delegate => NewKey: "delegate", Post "/api/v2/delegations", "Admin/Delegate" [Zone];
    ListDelegations => KeyPage: "list_delegations", Get "/api/v2/delegations", "Admin/ListDelegations" [Zone];
}

/// Sorts of callers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum PrincipalKind {
    /// A person.
    #[default]
    User,
    /// A program acting for a person or by itself.
    Agent,
    /// The node itself.
    System,
}

impl PrincipalKind {
    /// The name as people and doors write it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Agent => "agent",
            Self::System => "system",
        }
    }
}

/// What a key grants, each including the one before.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum Rights {
    /// Read files, listings, history.
    #[default]
    ReadOnly,
    /// Change files too.
    ReadWrite,
    /// Manage keys, garbage collection and settings too.
    Admin,
}

impl Rights {
    /// The name as people and doors write it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ReadOnly => "read-only",
            Self::ReadWrite => "read-write",
            Self::Admin => "admin",
        }
    }
}

impl FromStr for Rights {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text {
            "read-only" => Ok(Self::ReadOnly),
            "read-write" => Ok(Self::ReadWrite),
            "admin" => Ok(Self::Admin),
            _ => Err(Error::invalid("rights are read-only, read-write or admin")
                .with("rights", text.escape_debug())),
        }
    }
}

/// How often a key may ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
pub struct Rate {
    /// Requests a second, on average.
    pub per_second: u32,
    /// Most requests at once, after a pause.
    pub burst: u32,
}

/// Who the key says the caller is.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Identity {
    /// Which sort of caller.
    pub kind: PrincipalKind,
    /// Its name.
    pub id: String,
    /// The key's public id.
    pub key_id: Option<String>,
    /// The zone the key is bound to.
    pub zone: String,
    /// What it may do there.
    pub rights: Rights,
    /// Nothing outside of this path may be touched, but for `other_prefixes`.
    pub prefix: Option<String>,
    /// Further paths that it reaches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_prefixes: Vec<String>,
    /// What the node's clock says; an older node does not tell.
    #[serde_as(as = "Option<Rfc3339>")]
    pub now: Option<Timestamp>,
}

/// What is known of a key; never its secret.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Key {
    /// Its public id.
    pub key_id: String,
    /// What people call it.
    pub name: String,
    /// Which sort of caller bears it.
    pub kind: PrincipalKind,
    /// Who bears it.
    pub id: String,
    /// The zone it is bound to.
    pub zone: String,
    /// What it may do there.
    pub rights: Rights,
    /// Nothing outside of this path may be touched, but for `other_prefixes`.
    pub prefix: Option<String>,
    /// Further paths that it reaches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_prefixes: Vec<String>,
    /// When it was made.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When it ends.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
    /// When it was ended.
    #[serde_as(as = "Option<Rfc3339>")]
    pub revoked: Option<Timestamp>,
    /// How often it may ask, if not as often as the node lets every key.
    pub rate: Option<Rate>,
    /// Of a delegation: the public id of the key that it was made with, and ends with.
    pub delegated_by: Option<String>,
}

/// A page of keys.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct KeyPage {
    /// By id.
    pub keys: Vec<Key>,
    /// Give this as `cursor` for the next page; none after the last.
    pub next: Option<String>,
}

/// A key just made.
#[derive(Clone, Serialize, JsonSchema)]
pub struct NewKey {
    /// What is known of it.
    pub key: Key,
    /// `sk-...`: kept nowhere, shown once.
    pub secret: String,
}

impl fmt::Debug for NewKey {
    /// Without the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewKey")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

/// Who the key says the caller is.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Whoami {}

/// Make a key.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateKey {
    /// What people call it.
    pub name: String,
    /// `user` (default) or `agent`.
    #[serde(default)]
    pub kind: PrincipalKind,
    /// Who the key's bearer is.
    pub id: String,
    /// The caller's zone unless given.
    pub zone: Option<String>,
    /// `read-only`, `read-write` or `admin`.
    pub rights: Rights,
    /// An absolute path: nothing outside of it may be touched, but for `other_prefixes`.
    pub prefix: Option<String>,
    /// Further paths that it reaches; up to 31.
    #[serde(default)]
    pub other_prefixes: Vec<String>,
    /// When it ends.
    #[serde_as(as = "Option<Rfc3339>")]
    #[serde(default)]
    pub expires: Option<Timestamp>,
}

/// List keys, those revoked or expired too.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListKeys {
    /// Most keys; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// What is known of a key.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetKey {
    /// Its public id.
    pub key_id: String,
}

/// Change a key.
///
/// What is left out stays.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateKey {
    /// Its public id.
    pub key_id: String,
    /// What people call it.
    pub name: Option<String>,
    /// `read-only`, `read-write` or `admin`.
    pub rights: Option<Rights>,
    /// `null`: it ends no more by itself.
    #[serde_as(as = "OrNever")]
    #[serde(default)]
    pub expires: Option<Option<Timestamp>>,
}

/// Set how often a key may ask.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LimitKey {
    /// Its public id.
    pub key_id: String,
    /// As often as the node lets every key unless given.
    pub rate: Option<Rate>,
}

/// End a key, at once.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RevokeKey {
    /// Its public id.
    pub key_id: String,
}

/// Give an agent a part of your own rights for a time, as a key.
///
/// It may do what you may at each moment, within these bounds, and may pass on less. Revoking that key or
/// yours ends it.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Delegate {
    /// What to call the agent. In the log it is `agent:NAME~KEY`.
    pub agent: String,
    /// `read-only` or `read-write`.
    pub rights: Rights,
    /// Nothing outside of this path may be touched.
    pub path: String,
    /// When it ends, unless your key does before.
    #[serde_as(as = "Rfc3339")]
    pub until: Timestamp,
}

/// What you have delegated, and what was passed on of it; for an administrator, all delegations.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListDelegations {}
