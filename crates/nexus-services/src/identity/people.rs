//! What users, agents and sessions stand on.

use std::sync::Arc;

use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{IdentityProvider, Principal, PrincipalKind};
use serde::{Deserialize, Serialize};

use super::roster::{Account, Roster};
use super::sessions::is_session;
use super::{KeyParts, Keys};

/// What stands for the id of a key, of a user who has come without one.
pub(super) fn account_id(zone: &str, name: &str) -> String {
    format!("account:{zone}:{name}")
}

/// The users of a zone, their agents and their sessions. Cheap to clone.
///
/// # Cancel safety
///
/// A change that has begun goes on to its end when its future is dropped.
#[derive(Clone, nexus_macros::SendSync)]
pub struct People {
    pub(super) keys: Keys,
    pub(super) roster: Arc<Roster>,
    pub(super) provider: Option<Arc<dyn IdentityProvider>>,
}

/// Whose rights something goes by that outlasts the request which made it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Voucher {
    /// By its public id.
    Key(String),
    /// Of who was signed in: it does not end with the session.
    User {
        /// Of the account.
        name: String,
        /// Tells it from a later account of that name.
        deletions: u32,
    },
}

impl People {
    /// Those whose keys these are. With a provider they can sign in by OpenID Connect.
    ///
    /// # Errors
    ///
    /// `Unsupported` for keys that are not kept in a zone.
    pub fn new(keys: Keys, provider: Option<Arc<dyn IdentityProvider>>) -> Result<Self> {
        let roster = keys.store.roster.clone();
        let roster =
            roster.ok_or_else(|| Error::unsupported("users take the settings of a zone"))?;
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

    /// None for who has neither a key nor an account of this zone.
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

    /// Who that is now; none if they are kept out.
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
