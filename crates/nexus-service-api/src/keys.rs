//! Keys: the credentials callers come with.

use async_trait::async_trait;
use nexus_api::Delegate;
use nexus_kernel::{Error, Result, Timestamp};

use crate::{Context, Principal, PrincipalKind, Rights};

pub use nexus_api::{Key as KeyInfo, KeyPage, Rate};

/// The fact of an error that says after how many milliseconds the same request may pass.
pub const RETRY_AFTER_MS: &str = "retry_after_ms";

/// Makes, checks and ends keys. A door gives it the secret a request came with and gets the
/// caller's identity; nothing else in a request says who the caller is.
///
/// A key is two things: its public id, which logs, listings and operation records show, and
/// its secret (`sk-…`), which is returned once by [`create`](Self::create) and kept only as a
/// hash.
///
/// Everything but [`authenticate`](Self::authenticate) and what is about one's own delegations needs
/// [`Action::Administer`](crate::Action::Administer) and asks the authorizer for it itself:
/// `PermissionDenied` is among the errors of each.
#[async_trait]
pub trait KeyService: Send + Sync + 'static {
    /// Whose secret this is. On the hot path of every request: answers known keys from
    /// memory. A key that was revoked or has expired is refused from that moment on.
    ///
    /// # Errors
    ///
    /// `Unauthenticated` for anything that is not the secret of a key in force, without
    /// saying which of the reasons it is; `Unavailable` when keys cannot be looked up.
    async fn authenticate(&self, secret: &str) -> Result<Principal>;

    /// Counts a request of somebody who was just authenticated. Without waiting for anything.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` while the key asks more often than it may, with [`RETRY_AFTER_MS`] as a fact.
    fn admit(&self, who: &Principal) -> Result<()> {
        let _ = who;
        Ok(())
    }

    /// Makes a key, durably before it returns.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a name, id, zone or prefix that no key can have, or an expiry in
    /// the past; `LimitExceeded` when there are too many keys.
    async fn create(&self, who: &Context, new: NewKey) -> Result<CreatedKey>;

    /// Up to `limit` keys, revoked and expired ones included, by id, beginning after the
    /// page that gave `cursor`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a limit of 0 or a cursor that no page gave.
    async fn list(&self, who: &Context, limit: usize, cursor: Option<&str>) -> Result<KeyPage>;

    /// What is known of a key.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no key of that id.
    async fn get(&self, who: &Context, key_id: &str) -> Result<KeyInfo>;

    /// Ends a key: durably before it returns, and at once. Ending it again changes nothing.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no key of that id.
    async fn revoke(&self, who: &Context, key_id: &str) -> Result<KeyInfo>;

    /// Sets how often a key may ask, durably before it returns; `None` for as often as every key.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no key of that id; `InvalidArgument` for a key that was revoked or
    /// a rate that none can have; `Unsupported` where keys have no rates of their own.
    async fn limit(&self, who: &Context, key_id: &str, rate: Option<Rate>) -> Result<KeyInfo> {
        let _ = (who, key_id, rate);
        Err(Error::unsupported("keys have no limits of their own here"))
    }

    /// Changes a key, durably before it returns, and with effect on the next request that
    /// comes with it.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no key of that id; `InvalidArgument` for a key that was
    /// revoked, and as [`create`](Self::create).
    async fn update(&self, who: &Context, key_id: &str, update: KeyUpdate) -> Result<KeyInfo>;

    /// Makes a key for an agent that may do a part of what `who` may, and that `who` may revoke.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for more than the caller's key allows; `Unsupported` where nothing is
    /// delegated; as [`create`](Self::create).
    async fn delegate(&self, who: &Context, ask: Delegate) -> Result<CreatedKey> {
        let _ = (who, ask);
        Err(Error::unsupported("rights cannot be delegated here"))
    }

    /// The keys that stand on one of `who`'s; for an administrator, all that stand on another.
    fn delegations(&self, who: &Principal) -> Vec<KeyInfo> {
        let _ = who;
        Vec::new()
    }

    /// Whether somebody has an account or is a registered agent, with or without a key.
    fn is_registered(&self, kind: PrincipalKind, id: &str) -> bool {
        let _ = (kind, id);
        false
    }

    /// The user who owns a registered agent.
    fn user_of_agent(&self, id: &str) -> Option<String> {
        let _ = id;
        None
    }

    /// The most that their account, or that of an agent's owner, lets them do; none if they are kept out.
    fn rights_max(&self, kind: PrincipalKind, id: &str) -> Option<Rights> {
        let _ = (kind, id);
        Some(Rights::Admin)
    }

    /// Whose rights somebody uses who came with a delegated key.
    fn delegation(&self, who: &Principal) -> Option<Delegation> {
        let _ = who;
        None
    }
}

/// The way by which an agent has its rights.
#[derive(Clone, Debug)]
pub struct Delegation {
    /// Whose they are.
    pub from: Principal,
    /// The names of the agents that they were given and passed on to.
    pub agents: Vec<String>,
}

/// A key to be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewKey {
    /// What people call it.
    pub name: String,
    /// Which sort of caller its bearer is; never `System`.
    pub kind: PrincipalKind,
    /// Who its bearer is.
    pub id: String,
    /// The zone it is bound to.
    pub zone: String,
    /// What it grants.
    pub rights: Rights,
    /// If given, an absolute path: nothing outside of it may be touched. Or several, by
    /// [`join_prefixes`](crate::join_prefixes).
    pub prefix: Option<String>,
    /// If given, it is refused from then on.
    pub expires: Option<Timestamp>,
}

/// Changes to a key; what is `None` stays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyUpdate {
    /// What people call it.
    pub name: Option<String>,
    /// What it grants.
    pub rights: Option<Rights>,
    /// The most that it grants: lowers what is more, and raises nothing.
    pub rights_max: Option<Rights>,
    /// When it ends; `Some(None)` for never.
    pub expires: Option<Option<Timestamp>>,
}

/// A key just made.
#[derive(Clone, PartialEq, Eq)]
pub struct CreatedKey {
    /// What will be known of it.
    pub info: KeyInfo,
    /// The secret, `sk-…`: shown to whoever asked, and never again.
    pub secret: String,
}

impl std::fmt::Debug for CreatedKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedKey")
            .field("info", &self.info)
            .finish_non_exhaustive()
    }
}
