//! Carries the revocations of a zone over to the restored zone that replaces it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nexus_kernel::{Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Expect, Settings};

use super::departures::Standing;
use super::roster::Account;
use super::storage::KeyStorage;
use super::store::read_all;
use crate::links::Link;
use crate::register::Register;

/// The ids of a zone's keys and public links that are not revoked. Logins and delegations are keys
/// too. It also knows which users are locked out.
pub struct InForce {
    keys: BTreeSet<String>,
    links: BTreeSet<String>,
    users: Arc<BTreeMap<String, Arc<Account>>>,
}

#[compile_once]
impl InForce {
    /// Reads the ids from the settings of a zone.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn read(settings: &Arc<dyn Settings>) -> Result<Self> {
        let mut keys = read_all(&KeyStorage::open(settings).await?).await?;
        keys.retain(|_, key| key.record.info.revoked.is_none());
        let links = Register::<Link>::open(&**settings).await?.all();
        Ok(Self {
            keys: keys.into_keys().collect(),
            links: links.keys().cloned().collect(),
            users: Register::<Account>::open(&**settings).await?.all(),
        })
    }

    /// Revokes all other keys and links in a zone that is not being served yet, including its last
    /// admin key, and locks the same users out.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn revoke_others(&self, settings: &Arc<dyn Settings>, now: Timestamp) -> Result<()> {
        let (system, storage) = (Context::system(), KeyStorage::open(settings).await?);
        for (id, key) in read_all(&storage).await? {
            if key.record.info.revoked.is_none() && !self.keys.contains(&id) {
                let mut record = key.record.clone();
                record.info.revoked = Some(now);
                let value = Some(record.encode());
                storage.put(&system, &id, value, Expect::Any).await?;
            }
        }
        let links = Register::<Link>::open(&**settings).await?;
        for id in links.all().keys() {
            if !self.links.contains(id) {
                links.remove(&system, id).await?;
            }
        }
        let users = Register::<Account>::open(&**settings).await?;
        for (name, present) in self.users.iter() {
            // A user may have had only keys at the time of the backup.
            let implied = || Account {
                rights: present.rights,
                created: present.created,
                ..Account::default()
            };
            let restored = users.get(name).map_or_else(implied, Arc::unwrap_or_clone);
            if let Some(account) = Standing::of(present).imposed_on(&restored) {
                users.put(&system, name, || Ok(account)).await?;
            }
        }
        Ok(())
    }
}
