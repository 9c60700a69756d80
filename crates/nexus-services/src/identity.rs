//! API keys, and the users and agents that they belong to.
//!
//! Each key is stored as one row of the service `keys`, under its id, with a hash in place of its
//! secret. All keys are also held in memory, so authenticating a request costs one lookup, one hash
//! and one comparison. This process is the only writer, and it updates memory before a change
//! returns.
//!
//! [`People`] holds the user accounts and their agents, which limit what their keys may do. A login
//! is an API key that expires automatically.

use std::ops::Bound;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::Delegate;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{
    Authorizer, Clock, Context, CreatedKey, Delegation, Entropy, KeyInfo, KeyPage, KeyService,
    KeyUpdate, NewKey, Principal, PrincipalKind, Rate, Rights, Settings,
};

use crate::authorizer::administer;
use crate::rates::Rates;
use store::KeyStore;

mod agents;
mod delegation;
mod departures;
mod directory;
mod in_force;
mod key_logins;
mod oauth;
mod oauth_tokens;
mod passwords;
mod people;
mod proposing;
mod record;
mod revocations;
mod roster;
mod rules;
mod s3_credentials;
mod scim_tokens;
mod secret;
mod sentences;
mod sessions;
mod storage;
mod store;
mod tables;
mod users;

pub use crate::profile::{EntryKind, Profile};
#[doc(hidden)]
pub use departures::{Identity, Standing};
pub use directory::{AccountListener, Directory, Entry, EntryChange, Listing};
pub use in_force::InForce;
pub use key_logins::{LOGIN_LINK_SECONDS, LoginRequest, LoginSecret, LoginStep};
pub use oauth::{Consent, OAuth, TokenRequest, Tokens};
pub use oauth_tokens::is_oauth_token;
pub use people::{People, Voucher};
pub(crate) use revocations::LINKS;
#[doc(hidden)]
pub use revocations::{
    LINK_CREDENTIAL, RELATION_CREDENTIAL, is_named_alike_at_all_sites, row_of_credential,
};
pub use s3_credentials::{S3Holder, zone_of_access_key};
pub(crate) use secret::random_text;
pub use secret::zone_of_key;
pub use sessions::csrf_token;
#[doc(hidden)]
pub use tables::{AGENTS_TABLE, USERS_TABLE};

#[cfg(test)]
mod tests;

/// The maximum number of keys, including revoked and expired keys that are still stored.
pub const KEYS_MAX: usize = 10_000;

/// The name of the error context field that identifies the holder of a refused key. The field is in
/// the error's cause, which is never sent to callers.
pub const BEARER: &str = "bearer";

/// The user that owns the first key.
#[doc(hidden)]
pub const FIRST_ADMIN: &str = "admin";

/// The dependencies of the key service.
#[derive(Clone)]
pub struct KeyParts {
    /// The zone the keys are for.
    pub zone: String,
    /// The store that holds the keys.
    pub settings: Arc<dyn Settings>,
    /// The authorizer that decides who may manage keys.
    pub authorizer: Arc<dyn Authorizer>,
    /// The clock that is used for expiry.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness for secrets.
    pub entropy: Arc<dyn Entropy>,
}

/// The API keys of a zone. Cheap to clone.
///
/// When [`KEYS_MAX`] is reached, a new key replaces the key that was revoked or expired earliest.
/// Revoking or weakening the last admin key that does not expire fails with `Conflict`.
///
/// # Cancel safety
///
/// A change that has started runs to completion even if its future is dropped.
#[derive(Clone)]
pub struct Keys {
    store: Arc<KeyStore>,
    rates: Option<Arc<Rates>>,
}

#[compile_once]
impl Keys {
    /// Loads the keys of a zone.
    ///
    /// # Errors
    ///
    /// `Corrupt` for an unreadable record, `Unsupported` for a record written by a newer version,
    /// and any error from the settings store.
    pub async fn open(parts: KeyParts) -> Result<Self> {
        Ok(Self {
            store: KeyStore::open(parts).await?,
            rates: None,
        })
    }

    /// Returns the same key service with rate limiting enabled.
    #[must_use]
    pub fn limited_by(self, rates: Arc<Rates>) -> Self {
        Self {
            rates: Some(rates),
            ..self
        }
    }

    /// Creates the first admin key, unless a non-expiring admin key already exists.
    ///
    /// # Errors
    ///
    /// As [`create`](KeyService::create).
    pub async fn bootstrap(&self) -> Result<Option<CreatedKey>> {
        let first = NewKey {
            name: "first admin key".into(),
            kind: PrincipalKind::User,
            id: FIRST_ADMIN.into(),
            zone: self.store.parts.zone.clone(),
            rights: Rights::Admin,
            prefix: None,
            expires: None,
        };
        self.run_to_completion(|store| async move { store.create_first(first).await })
            .await
    }

    /// Checks that the caller may manage keys. The caller's own key is checked again before a
    /// change, which may have to wait for other changes.
    async fn permit(&self, who: &Context) -> Result<()> {
        self.store.check_in_force(&who.principal)?;
        administer(&*self.store.parts.authorizer, who).await
    }

    /// Checks that the caller may hand out a way to act under some name. An agent may not, because under
    /// another name it could approve its own work. `action` completes "an agent cannot".
    async fn permit_person(&self, who: &Context, action: &str) -> Result<()> {
        self.permit(who).await?;
        if who.principal.kind == PrincipalKind::Agent {
            return Err(Error::denied(format!(
                "an agent cannot {action}, because it could then act as somebody else; ask an \
                 administrator, or give a sub-agent a key with `nexus delegate`"
            )));
        }
        Ok(())
    }

    async fn run_to_completion<T, F>(&self, change: impl FnOnce(Arc<KeyStore>) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        crate::task::run_to_completion(change(Arc::clone(&self.store))).await
    }
}

#[async_trait]
impl KeyService for Keys {
    async fn authenticate(&self, secret: &str) -> Result<Principal> {
        let refusal = || {
            Error::unauthenticated(
                "the API key is invalid, expired or revoked, or its holder is disabled or \
                 suspended; check the key, or ask an administrator",
            )
        };
        let table = self.store.table.load();
        let key = store::by_secret(&table, secret)
            .filter(|key| !key.record.is_marked(record::LOGIN_LINK));
        let key = key.ok_or_else(refusal)?;
        self.store.bearer(&table, key).ok_or_else(|| {
            let info = &key.record.info;
            let why = Error::unauthenticated(match self.store.ceiling(&table, key) {
                Some(_) => {
                    "the key, or a key that it was delegated from, is revoked or has expired"
                }
                None => "the key's user is disabled or deleted, or its agent is suspended",
            });
            refusal().because(
                why.with(BEARER, format_args!("{}:{}", info.kind.as_str(), info.id))
                    .with("key", &info.key_id),
            )
        })
    }

    fn admit(&self, who: &Principal) -> Result<()> {
        let (Some(rates), Some(key_id)) = (&self.rates, &who.key_id) else {
            return Ok(());
        };
        let table = self.store.table.load();
        // Requests made with a delegated key count against the original key's rate limit.
        match table
            .get(key_id)
            .and_then(|key| delegation::chain(&table, key).last())
        {
            // All logins of a user share one limit, so signing in again does not reset it.
            Some(first) if sessions::is_from_sign_in(&first.record.info) => {
                let info = &first.record.info;
                rates.admit(&people::account_id(&info.zone, &info.id), info.rate)
            }
            Some(first) => rates.admit(&first.record.info.key_id, first.record.info.rate),
            None => rates.admit(key_id, None),
        }
    }

    async fn create(&self, who: &Context, new: NewKey) -> Result<CreatedKey> {
        self.permit_person(who, "create a key").await?;
        let who = who.clone();
        self.run_to_completion(|store| async move { store.create(&who, new, false).await })
            .await
    }

    async fn create_proposing(&self, who: &Context, mut new: NewKey) -> Result<CreatedKey> {
        self.permit_person(who, "create a key").await?;
        new.rights = proposing::stored_rights(new.rights)?;
        let who = who.clone();
        self.run_to_completion(|store| async move { store.create(&who, new, true).await })
            .await
    }

    fn proposing_keys(&self, who: &Principal) -> Vec<String> {
        self.store.proposing_keys(who)
    }

    async fn list(&self, who: &Context, limit: usize, cursor: Option<&str>) -> Result<KeyPage> {
        self.permit(who).await?;
        rules::check_page(limit, cursor)?;
        let table = self.store.table.load();
        let after = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let mut rest = table
            .range::<str, _>((after, Bound::Unbounded))
            .map(|(_, stored)| stored);
        let keys: Vec<KeyInfo> = rest
            .by_ref()
            .take(limit)
            .map(|stored| self.store.describe(&table, stored))
            .collect();
        let last = keys.last().map(|key| key.key_id.clone());
        Ok(KeyPage {
            keys,
            next: rest.next().and(last),
        })
    }

    async fn get(&self, who: &Context, key_id: &str) -> Result<KeyInfo> {
        self.permit(who).await?;
        Ok(self
            .store
            .describe(&self.store.table.load(), &*self.store.find(key_id)?))
    }

    async fn limit(&self, who: &Context, key_id: &str, rate: Option<Rate>) -> Result<KeyInfo> {
        self.permit(who).await?;
        let (who, key_id) = (who.clone(), key_id.to_owned());
        self.run_to_completion(|store| async move { store.limit(&who, &key_id, rate).await })
            .await
    }

    async fn delegate(&self, who: &Context, ask: Delegate) -> Result<CreatedKey> {
        let who = who.clone();
        self.run_to_completion(|store| async move { store.delegate(&who, ask).await })
            .await
    }

    fn delegations(&self, who: &Principal) -> Vec<KeyInfo> {
        let table = self.store.table.load();
        let delegated = table
            .values()
            .filter(|key| key.record.info.delegated_by.is_some() && !key.record.is_for_browser());
        let theirs = delegated
            .filter(|key| who.rights == Rights::Admin || delegation::is_from(&table, key, who));
        theirs.map(|key| self.store.describe(&table, key)).collect()
    }

    fn delegation(&self, who: &Principal) -> Option<Delegation> {
        if let Some(delegation) = who.delegation_elsewhere() {
            return Some(delegation.clone());
        }
        let key_id = who.key_id.as_ref().filter(|id| who.id.ends_with(*id))?;
        let table = self.store.table.load();
        let key = table.get(key_id)?;
        let mut delegation = delegation::of(&table, key)?;
        let most = self.store.ceiling(&table, key).unwrap_or(Rights::ReadOnly);
        delegation.from.rights = delegation.from.rights.min(most);
        Some(delegation)
    }

    fn rights_max(&self, kind: PrincipalKind, id: &str) -> Option<Rights> {
        let Some(roster) = &self.store.roster else {
            return Some(Rights::Admin);
        };
        match kind {
            PrincipalKind::Agent => roster.ceiling_of_agent(roster.agents.get(id)),
            _ => roster.ceiling_of_user(id),
        }
    }

    fn user_of_agent(&self, id: &str) -> Option<String> {
        Some(self.store.roster.as_ref()?.agents.get(id)?.owner.clone())
    }

    fn is_registered(&self, kind: PrincipalKind, id: &str) -> bool {
        self.store.roster.as_ref().is_some_and(|roster| match kind {
            PrincipalKind::Agent => roster.agents.get(id).is_some(),
            _ => roster
                .users
                .get(id)
                .is_some_and(|user| user.deleted.is_none()),
        })
    }

    async fn revoke(&self, who: &Context, key_id: &str) -> Result<KeyInfo> {
        let is_theirs = |key: Arc<store::Stored>| {
            let signs_out = sessions::is_session(&key.record.info)
                && who.principal.key_id.as_deref() == Some(key_id);
            signs_out || delegation::is_from(&self.store.table.load(), &key, &who.principal)
        };
        if !self.store.find(key_id).is_ok_and(is_theirs) {
            self.permit(who).await?;
        }
        let (who, key_id) = (who.clone(), key_id.to_owned());
        self.run_to_completion(|store| async move { store.revoke(&who, &key_id).await })
            .await
    }

    async fn update(&self, who: &Context, key_id: &str, update: KeyUpdate) -> Result<KeyInfo> {
        self.permit(who).await?;
        let (who, key_id) = (who.clone(), key_id.to_owned());
        self.run_to_completion(|store| async move { store.update(&who, &key_id, update).await })
            .await
    }
}
