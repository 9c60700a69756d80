//! Requests that create, change, revoke and delegate API keys, and the types that describe a
//! caller's identity and rights.

use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Error, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{OrNever, Rfc3339};
use crate::operation::operations;

operations! { "keys":
    Whoami => Identity: "whoami", Get "/api/v2/whoami", "Admin/Whoami" [Zone; Stays];
    CreateKey => NewKey: "create_key", Post "/api/v2/keys", "Admin/CreateKey", for_admins [Zone; Stays];
    ListKeys => KeyPage: "list_keys", Get "/api/v2/keys", "Admin/ListKeys", for_admins [Zone; Stays];
    GetKey => Key: "get_key", Get "/api/v2/keys/{key_id}", "Admin/GetKey", for_admins [Zone; Stays];
    UpdateKey => Key: "update_key", Patch "/api/v2/keys/{key_id}", "Admin/UpdateKey", for_admins [Zone; Stays];
    LimitKey => Key: "limit_key", Put "/api/v2/keys/{key_id}/rate", "Admin/LimitKey", for_admins [Zone; Stays];
    RevokeKey => Key: "revoke_key", Delete "/api/v2/keys/{key_id}", "Admin/RevokeKey" [Zone; Stays];
    Delegate => NewKey: "delegate", Post "/api/v2/delegations", "Admin/Delegate" [Zone; Stays];
    ListDelegations => KeyPage: "list_delegations", Get "/api/v2/delegations", "Admin/ListDelegations" [Zone; Stays];
    ListProposingKeys => ProposingKeys:
        "list_proposing_keys", Get "/api/v2/proposing-keys", "Admin/ListProposingKeys" [Zone; Stays];
    CreateS3Credential => S3Credential:
        "create_s3_credential", Post "/api/v2/s3/credentials", "Admin/CreateS3Credential" [Zone; Stays];
    AddS3Host => (): "add_s3_host", Post "", "Admin/AddS3Host" [Zone; Stays];
}

/// The kind of a principal, which is the identity that a caller acts as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum PrincipalKind {
    /// A person.
    #[default]
    User,
    /// A program that acts for a person or on its own.
    Agent,
    /// The node itself.
    System,
}

impl PrincipalKind {
    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Agent => "agent",
            Self::System => "system",
        }
    }
}

/// The rights that an API key grants. Each level includes the previous one.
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
    /// May read files, listings and history.
    #[default]
    ReadOnly,
    /// May also change files.
    ReadWrite,
    /// May also manage keys, garbage collection and settings.
    Admin,
}

impl Rights {
    /// Returns the name used in the API and on the command line.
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
            _ => Err(
                Error::invalid("invalid rights; expected read-only, read-write or admin")
                    .with("rights", text.escape_debug()),
            ),
        }
    }
}

/// The rate limit of an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
pub struct Rate {
    /// The average number of requests allowed per second.
    pub per_second: u32,
    /// The maximum number of requests allowed in a burst after an idle period.
    pub burst: u32,
}

/// The identity and rights of the caller, as determined by its API key.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Identity {
    /// The kind of principal.
    pub kind: PrincipalKind,
    /// The id of the principal.
    pub id: String,
    /// The key's public id.
    pub key_id: Option<String>,
    /// The zone that the key belongs to.
    pub zone: String,
    /// The rights that the key grants in that zone.
    pub rights: Rights,
    /// The path that the key is confined to, apart from `other_prefixes`.
    pub prefix: Option<String>,
    /// Additional paths that the key may access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_prefixes: Vec<String>,
    /// The current time on the node. Older nodes omit it.
    #[serde_as(as = "Option<Rfc3339>")]
    pub now: Option<Timestamp>,
}

/// The properties of an API key. The secret is never included.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Key {
    /// The public id of the key.
    pub key_id: String,
    /// A human-readable name for the key.
    pub name: String,
    /// The kind of principal that the key authenticates.
    pub kind: PrincipalKind,
    /// The id of the principal that the key authenticates.
    pub id: String,
    /// The zone that the key belongs to.
    pub zone: String,
    /// The rights that the key grants in that zone.
    pub rights: Rights,
    /// The path that the key is confined to, apart from `other_prefixes`.
    pub prefix: Option<String>,
    /// Additional paths that the key may access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_prefixes: Vec<String>,
    /// When the key was created.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When the key expires.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
    /// When the key was revoked.
    #[serde_as(as = "Option<Rfc3339>")]
    pub revoked: Option<Timestamp>,
    /// The key's own rate limit. If absent, the node's default applies.
    pub rate: Option<Rate>,
    /// For a delegated key, the public id of the key that created it. The delegated key becomes
    /// invalid when that key does.
    pub delegated_by: Option<String>,
}

/// A page of keys.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct KeyPage {
    /// The keys, ordered by id.
    pub keys: Vec<Key>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// A newly created API key, with its secret.
#[derive(Clone, Serialize, JsonSchema)]
pub struct NewKey {
    /// The properties of the key.
    pub key: Key,
    /// The secret, `sk-...`. It is not stored, and is returned only this once.
    pub secret: String,
}

impl fmt::Debug for NewKey {
    /// Formats the key without its secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewKey")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

/// Show the identity and rights of your API key.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Whoami {}

/// Create an API key.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateKey {
    /// A human-readable name for the key.
    pub name: String,
    /// The kind of principal: `user` (the default) or `agent`.
    #[serde(default)]
    pub kind: PrincipalKind,
    /// The id of the principal that the key authenticates.
    pub id: String,
    /// The zone that the key belongs to. Defaults to the caller's zone.
    pub zone: Option<String>,
    /// The rights of the key: `read-only`, `read-write` or `admin`.
    pub rights: Rights,
    /// An absolute path that the key is confined to, apart from `other_prefixes`.
    pub prefix: Option<String>,
    /// Additional paths that the key may access, at most 31.
    #[serde(default)]
    pub other_prefixes: Vec<String>,
    /// When the key expires.
    #[serde_as(as = "Option<Rfc3339>")]
    #[serde(default)]
    pub expires: Option<Timestamp>,
    /// Let the key propose changes, which others see only after a person has accepted them. Its
    /// `rights` are then `read-only`.
    #[serde(default)]
    pub propose: bool,
}

/// List API keys, including revoked and expired ones.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListKeys {
    /// The maximum number of keys to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Show the properties of an API key.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetKey {
    /// The public id of the key.
    pub key_id: String,
}

/// Change the name, rights or expiry of an API key.
///
/// Omitted fields are left unchanged.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateKey {
    /// The public id of the key.
    pub key_id: String,
    /// The new name.
    pub name: Option<String>,
    /// The new rights: `read-only`, `read-write` or `admin`.
    pub rights: Option<Rights>,
    /// The new expiry time, or `null` for a key that never expires.
    #[serde_as(as = "OrNever")]
    #[serde(default)]
    pub expires: Option<Option<Timestamp>>,
}

/// Set the rate limit of an API key.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LimitKey {
    /// The public id of the key.
    pub key_id: String,
    /// The new rate limit. If omitted, the node's default applies.
    pub rate: Option<Rate>,
}

/// Revoke an API key, with immediate effect.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RevokeKey {
    /// The public id of the key.
    pub key_id: String,
}

/// Create a temporary API key that gives an agent a subset of your rights.
///
/// Within the given limits, the agent may do whatever you may do at the time of each request, and
/// it may delegate a subset in turn. Revoking either its key or yours ends the delegation.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Delegate {
    /// A name for the agent. The operation log shows it as `agent:NAME~KEY`.
    pub agent: String,
    /// The rights to delegate: `read-only` or `read-write`.
    pub rights: Rights,
    /// The path that the agent is confined to.
    pub path: String,
    /// When the delegation expires. It ends earlier if your own key does.
    #[serde_as(as = "Rfc3339")]
    pub until: Timestamp,
    /// Let the agent propose changes, which others see only after a person has accepted them. Its
    /// `rights` are then `read-only`. A proposing key that delegates `read-write` implies this.
    #[serde(default)]
    pub propose: bool,
}

/// List the keys that you delegated, directly or indirectly. Administrators see all delegations.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListDelegations {}

/// List the read-only keys that can also propose changes: yours, and those that you delegated.
/// Administrators see all.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListProposingKeys {}

/// The keys that can propose changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ProposingKeys {
    /// Their public ids, in order.
    pub key_ids: Vec<String>,
}

/// The beginning of the name under which an S3 credential is listed among delegated keys.
pub const S3_CREDENTIAL_NAME: &str = "S3 credential";

/// Create a credential with which S3 clients act as your API key.
///
/// The credential ends when your key does. It is listed among your delegations, and can be revoked
/// like a key.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateS3Credential {
    /// The session under which its changes are logged and can be undone. Defaults to `s3:KEY_ID`.
    pub session: Option<String>,
    /// When the credential expires. It ends earlier if your own key does.
    #[serde_as(as = "Option<Rfc3339>")]
    #[serde(default)]
    pub expires: Option<Timestamp>,
    /// The host in the endpoint of the S3 clients, such as `nexus.example.org`. Without it, the
    /// credential remembers the host names at which it is created or lists a bucket.
    pub host: Option<String>,
    /// The host that this request was sent to, which the node fills in.
    #[doc(hidden)]
    #[serde(skip)]
    pub reached_at: Option<String>,
}

/// Add a host name to an S3 credential of your key that was created without a host. The S3 gateway
/// sends this.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AddS3Host {
    /// The public id of the credential.
    pub key_id: String,
    /// The host name.
    pub host: String,
}

/// The hosts at which the clients of an S3 credential reach the node.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct S3Hosts {
    /// The public id of the credential.
    pub key_id: String,
    /// The hosts, each of which may have a port.
    pub hosts: Vec<String>,
    /// Whether the credential was created with a host, and therefore takes no other.
    pub is_fixed: bool,
}

/// A new S3 credential. Its access key id and secret are not stored, and are returned only this once.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Serialize, JsonSchema)]
pub struct S3Credential {
    /// The public id by which the credential is listed and revoked.
    pub key_id: String,
    /// The value for `AWS_ACCESS_KEY_ID`.
    pub access_key_id: String,
    /// The value for `AWS_SECRET_ACCESS_KEY`.
    pub secret_access_key: String,
    /// The session under which its changes are logged.
    pub session: String,
    /// When the credential expires.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
}

impl fmt::Debug for S3Credential {
    /// Formats the credential without its secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Credential")
            .field("key_id", &self.key_id)
            .finish_non_exhaustive()
    }
}
