//! The [`KeyService`] trait, which manages the API keys that callers authenticate with.

use async_trait::async_trait;
use nexus_api::Delegate;
use nexus_kernel::{Error, Result, Timestamp};

use crate::{Context, Principal, PrincipalKind, Rights};

pub use nexus_api::{Key as KeyInfo, KeyPage, Rate};

/// The name of the error context entry that gives the number of milliseconds to wait before
/// retrying.
pub const RETRY_AFTER_MS: &str = "retry_after_ms";

/// Creates, authenticates and revokes API keys. A front end passes the secret from a request to
/// this service and receives the caller's identity. No other part of a request determines that
/// identity.
///
/// A key has two parts. Its public id appears in logs, listings and operation records. Its secret
/// (`sk-…`) is returned once by [`create`](Self::create) and is stored only as a hash.
///
/// Managing keys requires [`Action::Administer`](crate::Action::Administer), except for
/// [`authenticate`](Self::authenticate) and for a caller's own delegations. Each method calls the
/// authorizer itself, so each can fail with `PermissionDenied`.
#[async_trait]
pub trait KeyService: Send + Sync + 'static {
    /// Returns the principal that a secret belongs to. Every request calls this, so known keys are
    /// served from memory. A key is rejected as soon as it is revoked or expires.
    ///
    /// # Errors
    ///
    /// `Unauthenticated` if the secret does not belong to a valid key; the error does not reveal
    /// the reason. `Unavailable` if keys cannot be looked up.
    async fn authenticate(&self, secret: &str) -> Result<Principal>;

    /// Counts a request against the rate limit of a caller that was just authenticated. It never
    /// waits.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` while the key exceeds its rate limit, with [`RETRY_AFTER_MS`] in the
    /// context.
    fn admit(&self, who: &Principal) -> Result<()> {
        let _ = who;
        Ok(())
    }

    /// Creates a key. The key is durable when the call returns.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid name, id, zone or prefix, or an expiry time in the past.
    /// `LimitExceeded` if there are too many keys.
    async fn create(&self, who: &Context, new: NewKey) -> Result<CreatedKey>;

    /// Creates a key that can read, and can propose changes for a person to accept.
    ///
    /// # Errors
    ///
    /// `Unsupported` if the service has no such keys, and the errors of [`create`](Self::create).
    async fn create_proposing(&self, who: &Context, new: NewKey) -> Result<CreatedKey> {
        let _ = (who, new);
        Err(Error::unsupported(
            "this key service does not support keys that propose",
        ))
    }

    /// Returns the ids of the proposing keys among the key of `who` and its
    /// [delegations](Self::delegations). For an administrator, returns all.
    fn proposing_keys(&self, who: &Principal) -> Vec<String> {
        let _ = who;
        Vec::new()
    }

    /// Lists up to `limit` keys in id order, including revoked and expired keys, starting after the
    /// page that returned `cursor`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a limit of 0 or an invalid cursor.
    async fn list(&self, who: &Context, limit: usize, cursor: Option<&str>) -> Result<KeyPage>;

    /// Returns information about a key.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no key with this id.
    async fn get(&self, who: &Context, key_id: &str) -> Result<KeyInfo>;

    /// Revokes a key. The revocation takes effect at once and is durable when the call returns.
    /// Revoking a key again changes nothing.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no key with this id.
    async fn revoke(&self, who: &Context, key_id: &str) -> Result<KeyInfo>;

    /// Sets the rate limit of a key, or restores the default limit if `rate` is `None`. The change
    /// is durable when the call returns.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no key with this id, `InvalidArgument` for a revoked key or an
    /// invalid rate, and `Unsupported` if the service has no per-key rate limits.
    async fn limit(&self, who: &Context, key_id: &str, rate: Option<Rate>) -> Result<KeyInfo> {
        let _ = (who, key_id, rate);
        Err(Error::unsupported(
            "this key service does not support per-key rate limits",
        ))
    }

    /// Changes a key. The change is durable when the call returns, and applies from the key's next
    /// request.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no key with this id, `InvalidArgument` for a revoked key, and the
    /// errors of [`create`](Self::create).
    async fn update(&self, who: &Context, key_id: &str, update: KeyUpdate) -> Result<KeyInfo>;

    /// Creates a key that gives an agent a subset of the rights of `who`, and that `who` can
    /// revoke.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the request exceeds the rights of the caller's key, `Unsupported` if
    /// the service does not support delegation, and the errors of [`create`](Self::create).
    async fn delegate(&self, who: &Context, ask: Delegate) -> Result<CreatedKey> {
        let _ = (who, ask);
        Err(Error::unsupported(
            "this key service does not support delegation",
        ))
    }

    /// Returns the keys that were delegated from a key of `who`. For an administrator, returns all
    /// delegated keys.
    fn delegations(&self, who: &Principal) -> Vec<KeyInfo> {
        let _ = who;
        Vec::new()
    }

    /// Returns whether a user account or a registered agent with this id exists, with or without a
    /// key.
    fn is_registered(&self, kind: PrincipalKind, id: &str) -> bool {
        let _ = (kind, id);
        false
    }

    /// Returns the user who owns a registered agent.
    fn user_of_agent(&self, id: &str) -> Option<String> {
        let _ = id;
        None
    }

    /// Returns the highest rights that the user's account, or the account of the agent's owner,
    /// allows. Returns `None` if the account allows no access.
    fn rights_max(&self, kind: PrincipalKind, id: &str) -> Option<Rights> {
        let _ = (kind, id);
        Some(Rights::Admin)
    }

    /// Returns the origin of the rights of a caller that authenticated with a delegated key.
    fn delegation(&self, who: &Principal) -> Option<Delegation> {
        let _ = who;
        None
    }
}

/// The chain of delegations through which an agent received its rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delegation {
    /// The principal that originally holds the rights.
    pub from: Principal,
    /// The names of the agents to which the rights were delegated, directly or indirectly.
    pub agents: Vec<String>,
}

/// The parameters for creating a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewKey {
    /// A human-readable name for the key.
    pub name: String,
    /// The type of the key's holder. It must not be `System`.
    pub kind: PrincipalKind,
    /// The id of the key's holder.
    pub id: String,
    /// The zone to which the key is bound.
    pub zone: String,
    /// The rights that the key grants.
    pub rights: Rights,
    /// If set, the absolute path to which the key is confined. Use
    /// [`join_prefixes`](crate::join_prefixes) for several paths.
    pub prefix: Option<String>,
    /// If set, the time at which the key expires.
    pub expires: Option<Timestamp>,
}

/// Changes to a key. A field that is `None` is left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyUpdate {
    /// The new human-readable name.
    pub name: Option<String>,
    /// The new rights.
    pub rights: Option<Rights>,
    /// An upper bound on the rights. It lowers higher rights and never raises them.
    pub rights_max: Option<Rights>,
    /// The new expiry time. `Some(None)` removes the expiry time.
    pub expires: Option<Option<Timestamp>>,
}

/// A newly created key.
#[derive(Clone, PartialEq, Eq)]
pub struct CreatedKey {
    /// The stored information about the key.
    pub info: KeyInfo,
    /// The secret, `sk-…`. It is returned only once, to the creator.
    pub secret: String,
}

impl std::fmt::Debug for CreatedKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedKey")
            .field("info", &self.info)
            .finish_non_exhaustive()
    }
}
