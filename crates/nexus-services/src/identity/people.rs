//! [`People`], the service that manages the users, agents and logins of a zone.

use std::sync::Arc;

use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{IdentityProvider, Principal, PrincipalKind, Rights};
use serde::{Deserialize, Serialize};

use super::roster::{Account, Roster};
use super::secret::Secret;
use super::sessions::is_session;
use super::{KeyParts, Keys};

/// Returns the identifier that replaces the key id for a user who authenticated without a key.
pub(super) fn account_id(zone: &str, name: &str) -> String {
    format!("account:{zone}:{name}")
}

fn fingerprint(hash: blake3::Hash) -> String {
    hash.to_hex()[..32].to_owned()
}

/// The users of a zone, with their agents and logins. Cheap to clone.
///
/// # Cancel safety
///
/// A change that has started runs to completion even if its future is dropped.
#[derive(Clone, nexus_macros::SendSync)]
pub struct People {
    pub(super) keys: Keys,
    pub(super) roster: Arc<Roster>,
    pub(super) provider: Option<Arc<dyn IdentityProvider>>,
}

/// A stored reference to the credential whose rights apply to something that outlives its request,
/// such as a public link.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Voucher {
    /// An API key, identified by its public id.
    Key(String),
    /// The account of a user who was signed in. The reference stays valid after the login ends.
    User {
        /// The name of the account.
        name: String,
        /// How often the account had been deleted, which distinguishes it from a later account with
        /// the same name.
        deletions: u32,
    },
}

impl People {
    /// Creates the service for the holders of these keys. With a `provider`, users can sign in
    /// through OpenID Connect.
    ///
    /// # Errors
    ///
    /// `Unsupported` if the keys are not stored in a zone.
    pub fn new(keys: Keys, provider: Option<Arc<dyn IdentityProvider>>) -> Result<Self> {
        let roster = keys.store.roster.clone();
        let roster = roster
            .ok_or_else(|| Error::unsupported("user accounts require a zone's settings store"))?;
        Ok(Self {
            keys,
            roster,
            provider,
        })
    }

    pub(crate) fn parts(&self) -> &KeyParts {
        &self.keys.store.parts
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.parts().clock.now()
    }

    /// Returns a storable reference to the caller's credential, or `None` if the caller has neither
    /// a key nor an account in this zone.
    #[must_use]
    pub fn voucher(&self, who: &Principal) -> Option<Voucher> {
        let key_id = who.key_id.as_deref()?;
        if key_id == account_id(&who.zone, &who.id)
            || is_session(&self.keys.store.find(key_id).ok()?.record.info)
        {
            return Some(Voucher::User {
                name: who.id.clone(),
                deletions: self.roster.users.get(&who.id)?.deletions,
            });
        }
        Some(Voucher::Key(key_id.to_owned()))
    }

    /// Returns the current principal for a voucher, or `None` if its key or account is no longer
    /// valid.
    #[must_use]
    pub fn bearer(&self, voucher: &Voucher) -> Option<Principal> {
        match voucher {
            Voucher::Key(key_id) => {
                let table = self.keys.store.table.load();
                self.keys.store.bearer(&table, table.get(key_id)?)
            }
            Voucher::User { name, deletions } => {
                let account = self.roster.users.get(name)?;
                self.keyless(name, &account)
                    .filter(|_| account.deletions == *deletions)
            }
        }
    }

    /// Returns what identifies the caller's key. Unlike its id, this depends on its secret, so that
    /// nobody who can write the key's row can give it to another key.
    #[doc(hidden)]
    #[must_use]
    pub fn fingerprint(&self, who: &Principal) -> Option<String> {
        let table = self.keys.store.table.load();
        let key = table.get(who.key_id.as_deref()?)?;
        // A login or an OAuth token acts under the id of a key, without that key's secret.
        let has_shown_secret =
            key.revocation.is_clone_of(&who.revocation) && key.record.grant.is_none();
        has_shown_secret.then(|| fingerprint(key.record.hash))
    }

    /// Returns the [fingerprint](Self::fingerprint) of the key with this secret.
    #[doc(hidden)]
    #[must_use]
    pub fn fingerprint_of(secret: &str) -> Option<String> {
        Secret::parse(secret).map(|it| fingerprint(it.hash()))
    }

    /// Returns the [fingerprints](Self::fingerprint) of the zone's admin keys.
    #[doc(hidden)]
    #[must_use]
    pub fn admin_fingerprints(&self) -> Vec<String> {
        let table = self.keys.store.table.load();
        let keys = table.values().map(|key| &key.record);
        let admins = keys.filter(|key| key.info.rights == Rights::Admin);
        admins.map(|key| fingerprint(key.hash)).collect()
    }

    /// Returns how often a user of this name has been deleted, or `None` if the user is disabled or
    /// deleted now.
    pub(crate) fn deletions_if_active(&self, name: &str) -> Option<u32> {
        let account = self.roster.users.get(name);
        account.map_or(Some(0), |it| it.ceiling().map(|_| it.deletions))
    }

    pub(super) fn keyless(&self, name: &str, account: &Account) -> Option<Principal> {
        Some(Principal {
            kind: PrincipalKind::User,
            id: name.to_owned(),
            key_id: Some(account_id(&self.parts().zone, name)),
            zone: self.parts().zone.clone(),
            rights: account.ceiling()?,
            prefix: None,
            expires: None,
            revocation: account.revocation.clone(),
        })
    }
}
