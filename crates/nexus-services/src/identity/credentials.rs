//! Carries the revocations of one site's copy of a zone over to the copy that replaces it.
//!
//! It compares the stored rows, so it does not matter how or by which version a credential was ended. A
//! revoked link leaves no row. It is recognised because the other copy has a row from the time when both
//! copies were equal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nexus_kernel::{Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Expect, Rights, Service, Setting, Settings};
use serde::{Deserialize, Serialize};

use super::departures::Standing;
use super::roster::{Account, AgentRecord};
use super::storage::KeyStorage;
use super::store::read_all;
use crate::links::Link;
use crate::register::{Register, Registered};

/// One site's copy of a zone.
pub struct ZoneCopy {
    /// The settings of the copy.
    pub settings: Arc<dyn Settings>,
    /// The rows up to this revision were written before the copy began to diverge from the others.
    pub diverged_after: Revision,
}

/// Which credentials of a copy are in force. It contains no secret.
#[derive(Serialize, Deserialize)]
pub struct Credentials {
    /// The ids of the keys, and whether each is revoked. Logins and delegations are keys too.
    keys: BTreeMap<String, bool>,
    links: BTreeSet<String>,
    users: BTreeMap<String, UserState>,
    /// The suspended agents, each with the rights of whoever suspended it.
    suspended: BTreeMap<String, Rights>,
}

#[derive(Serialize, Deserialize)]
struct UserState {
    standing: Standing,
    rights: Rights,
    created: i64,
    /// Present if the account has changed since the copies diverged.
    password_digest: Option<String>,
}

/// Digests the salted hash of the password, so the result does not help to guess it.
fn password_digest(account: &Account) -> String {
    blake3::hash(account.password.as_deref().unwrap_or_default().as_bytes()).to_string()
}

#[compile_once]
impl ZoneCopy {
    fn is_old(&self, row: Option<&Setting>) -> bool {
        row.is_some_and(|row| row.revision <= self.diverged_after)
    }

    /// Returns whether a row was written before the copy began to diverge.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn has_old_row(&self, service: Service, name: &str) -> Result<bool> {
        let Some(rows) = self.settings.rows(service) else {
            return Ok(false);
        };
        Ok(self.is_old(rows.get(name).await?.as_ref()))
    }

    /// Reads the state of the credentials.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn credentials(&self) -> Result<Credentials> {
        let accounts = Register::<Account>::open(&*self.settings).await?.all();
        let mut users = BTreeMap::new();
        for (name, account) in accounts.iter() {
            let has_changed = !self.has_old_row(Account::SERVICE, name).await?;
            let state = UserState {
                standing: Standing::of(account),
                rights: account.rights,
                created: account.created,
                password_digest: has_changed.then(|| password_digest(account)),
            };
            users.insert(name.clone(), state);
        }
        let agents = Register::<AgentRecord>::open(&*self.settings).await?.all();
        let links = Register::<Link>::open(&*self.settings).await?.all();
        let keys = read_all(&KeyStorage::open(&self.settings).await?).await?;
        Ok(Credentials {
            keys: keys
                .into_iter()
                .map(|(id, key)| (id, key.record.info.revoked.is_some()))
                .collect(),
            links: links.keys().cloned().collect(),
            users,
            suspended: agents
                .iter()
                .filter_map(|(name, agent)| Some((name.clone(), agent.suspended_by?)))
                .collect(),
        })
    }

    /// Ends what another copy has ended. That takes effect when the zone is next opened. Returns whether
    /// the two copies were ever equal, which a site that joined in eventual mode was not.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn revoke_like(&self, other: &Credentials, now: Timestamp) -> Result<bool> {
        let (system, storage) = (Context::system(), KeyStorage::open(&self.settings).await?);
        let keys = read_all(&storage).await?;
        let were_equal = keys.keys().any(|id| other.keys.contains_key(id));
        for (id, key) in keys {
            let is_revoked = match other.keys.get(&id) {
                Some(is_revoked) => *is_revoked,
                // A key that has ended is purged when room is needed.
                None => were_equal && self.is_old(storage.get(&id).await?.as_ref()),
            };
            if is_revoked && key.record.info.revoked.is_none() {
                let mut record = key.record.clone();
                record.info.revoked = Some(now);
                let value = Some(record.encode());
                storage.put(&system, &id, value, Expect::Any).await?;
            }
        }
        let links = Register::<Link>::open(&*self.settings).await?;
        for id in links.all().keys() {
            if were_equal
                && !other.links.contains(id)
                && self.has_old_row(Link::SERVICE, id).await?
            {
                links.remove(&system, id).await?;
            }
        }
        self.lock_out_like(other).await?;
        Ok(were_equal)
    }

    async fn lock_out_like(&self, other: &Credentials) -> Result<()> {
        let system = Context::system();
        let users = Register::<Account>::open(&*self.settings).await?;
        for (name, theirs) in &other.users {
            // A user may have only keys here.
            let implied = || Account {
                rights: theirs.rights,
                created: theirs.created,
                ..Account::default()
            };
            let mut account = users.get(name).map_or_else(implied, Arc::unwrap_or_clone);
            let digest = theirs.password_digest.as_ref();
            let has_old_password = account.created == theirs.created
                && digest.is_some_and(|it| *it != password_digest(&account))
                && account.password.take().is_some();
            let locked_out = theirs.standing.imposed_on(&account);
            if let Some(account) = locked_out.or(has_old_password.then_some(account)) {
                users.put(&system, name, || Ok(account)).await?;
            }
        }
        let agents = Register::<AgentRecord>::open(&*self.settings).await?;
        for (name, rights) in &other.suspended {
            let suspended_by = Some(*rights);
            if let Some(agent) = agents.get(name).filter(|it| it.suspended_by < suspended_by) {
                let agent = AgentRecord {
                    suspended_by,
                    ..Arc::unwrap_or_clone(agent)
                };
                agents.put(&system, name, || Ok(agent)).await?;
            }
        }
        Ok(())
    }
}
