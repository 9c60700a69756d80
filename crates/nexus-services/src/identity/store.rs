//! The key store of a zone, which persists API keys and keeps all of them in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use nexus_api::Delegate;
use nexus_kernel::{Error, Outcome, Result, Revision};
use nexus_service_api::{
    ApplyRows, Context, CreatedKey, Expect, KeyInfo, KeyUpdate, NewKey, Principal, PrincipalKind,
    Rate, Revocation, Rights, RowChange, RowFollower, Setting,
};
use tokio::sync::{Mutex, MutexGuard};

use super::record::Record;
use super::roster::Roster;
use super::secret::Secret;
use super::storage::KeyStorage;
use super::{KEYS_MAX, KeyParts, delegation, rules};

/// The number of keys that are read at a time on start-up.
pub(super) const PAGE: usize = 1_000;
/// The number of attempts to generate an unused id. Even one collision of 48 random bits among
/// 10,000 keys is extremely unlikely.
const DRAWS_MAX: usize = 4;

/// All keys, by id.
pub(super) type Table = BTreeMap<String, Arc<Stored>>;

/// A key and the revision that wrote it.
pub(super) struct Stored {
    pub(super) record: Record,
    /// Cancels the requests that were authenticated with this record, once the record is replaced.
    pub(super) revocation: Revocation,
    revision: Revision,
}

/// The in-memory key table and its dependencies.
#[derive(nexus_macros::SendSync)]
pub(super) struct KeyStore {
    pub(super) parts: KeyParts,
    storage: KeyStorage,
    /// `None` if the settings store provides no service rows.
    pub(super) roster: Option<Arc<Roster>>,
    pub(super) table: ArcSwap<Table>,
    /// For each S3 credential without [`Record::master`] that was used, whether a master key has ever fitted.
    pub(super) s3_outcomes: parking_lot::Mutex<BTreeMap<String, bool>>,
    /// Held during every change, so that limits and the last-admin-key rule are checked against
    /// current state.
    changes: Mutex<()>,
}

/// Whether a change may leave the zone without an admin key.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum LastAdmin {
    Stays,
    /// An administrator of the root zone can create another.
    MayGo,
}

/// Proof that a caller holds the `changes` lock.
pub(super) struct ChangeLock<'a> {
    who: &'a Context,
    pub(super) last_admin: LastAdmin,
    _turn: MutexGuard<'a, ()>,
}

impl KeyStore {
    pub(super) async fn open(parts: KeyParts) -> Result<Arc<Self>> {
        let storage = KeyStorage::open(&parts.settings).await?;
        let table = read_all(&storage).await?;
        let roster = match storage {
            KeyStorage::Rows(_) => Some(Arc::new(Roster::open(&*parts.settings).await?)),
            KeyStorage::Settings(_) => None,
        };
        let store = Arc::new(Self {
            roster,
            parts,
            storage,
            table: ArcSwap::from_pointee(table),
            s3_outcomes: parking_lot::Mutex::default(),
            changes: Mutex::new(()),
        });
        if let KeyStorage::Rows(rows) = &store.storage {
            rows.follow(Arc::<Self>::downgrade(&store));
        }
        Ok(store)
    }

    pub(super) fn find(&self, key_id: &str) -> Result<Arc<Stored>> {
        self.table.load().get(key_id).cloned().ok_or_else(|| {
            Error::not_found("no key has this id; see `nexus keys list`").with(
                "key",
                key_id.chars().take(64).collect::<String>().escape_debug(),
            )
        })
    }

    /// Returns the maximum rights of the users and agents behind a key, or `None` if any of them is
    /// disabled, deleted or suspended.
    pub(super) fn ceiling(&self, table: &Table, key: &Stored) -> Option<Rights> {
        let roster = self.roster.as_ref();
        roster.map_or(Some(Rights::Admin), |roster| roster.ceiling(table, key))
    }

    /// Returns the current principal of a key, taking into account its user, agent, delegation
    /// chain and expiry.
    pub(super) fn bearer(&self, table: &Table, key: &Stored) -> Option<Principal> {
        let mut bearer = delegation::bearer(table, key, self.parts.clock.now())?;
        if key.record.is_for_browser() || key.record.is_for_s3() {
            let parent = table.get(key.record.info.delegated_by.as_ref()?)?;
            let own = Principal {
                expires: bearer.expires,
                revocation: bearer.revocation,
                ..self.bearer(table, parent)?
            };
            return Some(own.proposing(self.proposal_of(table, parent)));
        }
        bearer.rights = bearer.rights.min(self.ceiling(table, key)?);
        Some(bearer.proposing(self.proposal_of(table, key)))
    }

    /// Describes a key, with its rights capped at those of its user.
    pub(super) fn describe(&self, table: &Table, key: &Stored) -> KeyInfo {
        let mut told = delegation::describe(table, key);
        told.rights = told
            .rights
            .min(self.ceiling(table, key).unwrap_or(told.rights));
        told
    }

    /// Applies a change to users or agents, and cancels the in-flight requests of keys whose rights
    /// it lowers.
    pub(super) async fn change_limits<T>(
        &self,
        _: &ChangeLock<'_>,
        change: impl Future<Output = T>,
    ) -> T {
        let old = self.table.load_full();
        let before: Vec<_> = old.values().map(|key| self.ceiling(&old, key)).collect();
        let changed = change.await;
        let (mut table, mut lowered) = (Table::clone(&old), Vec::new());
        for (key, before) in table.values_mut().zip(before) {
            if self.ceiling(&old, key) < before {
                lowered.push(key.revocation.clone());
                *key = Arc::new(Stored::new(key.record.clone(), key.revision));
            }
        }
        self.table.store(Arc::new(table));
        lowered.iter().for_each(Revocation::revoke);
        changed
    }

    /// Revokes the keys that match `is_meant`, except for the `spared` newest.
    pub(super) async fn revoke_all(
        &self,
        changing: &ChangeLock<'_>,
        spared: usize,
        is_meant: impl Fn(&Table, &Stored) -> bool,
    ) -> Result<()> {
        let (table, now) = (self.table.load_full(), self.parts.clock.now());
        let mut meant: Vec<_> = table
            .values()
            .filter(|key| key.record.ended(now).is_none() && is_meant(&table, key))
            .collect();
        meant.sort_by_key(|key| key.record.info.created);
        meant.truncate(meant.len().saturating_sub(spared));
        for key in meant {
            let mut record = key.record.clone();
            record.info.revoked = Some(now);
            self.change(changing, key, record).await?;
        }
        Ok(())
    }

    /// Fails if the caller's own key has been revoked or has expired since authentication.
    pub(super) fn check_in_force(&self, who: &Principal) -> Result<()> {
        who.check_in_force(|| self.parts.clock.now())
    }

    /// Takes the change lock, then checks the caller's key again, because it may have ended during
    /// the wait.
    pub(super) async fn changing<'a>(&'a self, who: &'a Context) -> Result<ChangeLock<'a>> {
        let _turn = self.changes.lock().await;
        self.check_in_force(&who.principal)?;
        Ok(ChangeLock {
            who,
            last_admin: LastAdmin::Stays,
            _turn,
        })
    }

    pub(super) async fn create(
        &self,
        who: &Context,
        new: NewKey,
        proposes: bool,
    ) -> Result<CreatedKey> {
        let changing = self.changing(who).await?;
        let account = self.roster.as_ref().and_then(|it| it.users.get(&new.id));
        if new.kind == PrincipalKind::User && account.is_some_and(|it| it.deleted.is_some()) {
            return Err(Error::conflict(
                "this user was deleted, so the key would not work; choose another name, or \
                 restore the user with `nexus users enable`",
            )
            .with("user", &new.id));
        }
        let adjust = |record: &mut Record| record.proposes = proposes;
        self.make_with(&changing, new, adjust).await
    }

    pub(super) async fn delegate(&self, who: &Context, ask: Delegate) -> Result<CreatedKey> {
        let changing = self.changing(who).await?;
        let (new, proposes) = delegation::narrower(
            &self.table.load(),
            &who.principal,
            ask,
            self.parts.clock.now(),
        )?;
        let parent = who.principal.key_id.clone();
        let adjust = |record: &mut Record| record.set_delegation(parent, proposes);
        self.make_with(&changing, new, adjust).await
    }

    /// Creates a key unless a non-expiring admin key exists.
    pub(super) async fn create_first(&self, new: NewKey) -> Result<Option<CreatedKey>> {
        let system = Context::system();
        let changing = self.changing(&system).await?;
        if self
            .table
            .load()
            .values()
            .any(|stored| self.is_permanent_admin(stored))
        {
            return Ok(None);
        }
        self.make(&changing, new, None).await.map(Some)
    }

    pub(super) async fn revoke(&self, who: &Context, key_id: &str) -> Result<KeyInfo> {
        let changing = self.changing(who).await?;
        let stored = self.find(key_id)?;
        let mut record = stored.record.clone();
        if record.info.revoked.is_some() {
            return Ok(record.info);
        }
        record.info.revoked = Some(self.parts.clock.now());
        self.change(&changing, &stored, record).await
    }

    pub(super) async fn update(
        &self,
        who: &Context,
        key_id: &str,
        update: KeyUpdate,
    ) -> Result<KeyInfo> {
        let changing = self.changing(who).await?;
        let stored = self.find(key_id)?;
        let mut record = stored.record.clone();
        record.proposes &= update.rights.is_none() && update.rights_max != Some(Rights::ReadOnly);
        record.info = rules::updated(record.info, update, self.parts.clock.now())?;
        self.change(&changing, &stored, record).await
    }

    pub(super) async fn limit(
        &self,
        who: &Context,
        key_id: &str,
        rate: Option<Rate>,
    ) -> Result<KeyInfo> {
        let changing = self.changing(who).await?;
        let stored = self.find(key_id)?;
        let mut record = stored.record.clone();
        rules::check_rate(&record.info, rate)?;
        record.info.rate = rate;
        self.change(&changing, &stored, record).await
    }

    pub(super) async fn make(
        &self,
        changing: &ChangeLock<'_>,
        new: NewKey,
        delegated_by: Option<String>,
    ) -> Result<CreatedKey> {
        let adjust = |record: &mut Record| record.set_parent(delegated_by);
        self.make_with(changing, new, adjust).await
    }

    /// Creates a key, whose record `adjust` completes before it is stored.
    pub(super) async fn make_with(
        &self,
        changing: &ChangeLock<'_>,
        new: NewKey,
        adjust: impl FnOnce(&mut Record),
    ) -> Result<CreatedKey> {
        let now = self.parts.clock.now();
        let new = rules::check_new(new, &self.parts.zone, now)?;
        self.make_room(changing).await?;
        let secret = self.draw()?;
        let mut prefixes =
            nexus_service_api::split_prefixes(new.prefix.as_deref()).map(str::to_owned);
        let info = KeyInfo {
            key_id: secret.key_id().to_owned(),
            name: new.name,
            kind: new.kind,
            id: new.id,
            zone: new.zone,
            rights: new.rights,
            prefix: prefixes.next(),
            other_prefixes: prefixes.collect(),
            created: now,
            expires: new.expires,
            revoked: None,
            rate: None,
            delegated_by: None,
        };
        let mut record = Record {
            info,
            hash: secret.hash(),
            grant: None,
            is_for_scim: false,
            proposes: false,
            master: None,
            s3_host: None,
            s3_seen_at: Vec::new(),
        };
        adjust(&mut record);
        let info = record.info.clone();
        self.write(changing, record, Expect::Absent).await?;
        Ok(CreatedKey {
            info,
            secret: secret.into_text(&self.parts.zone),
        })
    }

    /// Generates a secret whose public id is unused.
    fn draw(&self) -> Result<Secret> {
        let table = self.table.load();
        let mut drawn = (0..DRAWS_MAX).map(|_| Secret::random(&*self.parts.entropy));
        drawn
            .find(|secret| !table.contains_key(secret.key_id()))
            .ok_or_else(|| {
                Error::unavailable(
                    "the random number generator returns repeated values; check the operating \
                 system's generator",
                )
            })
    }

    /// If the table is full, purges the key that was revoked or expired earliest.
    async fn make_room(&self, changing: &ChangeLock<'_>) -> Result<()> {
        if self.table.load().len() < KEYS_MAX {
            return Ok(());
        }
        let oldest = self.ended_first().ok_or_else(|| {
            Error::limit("the zone has too many active keys; revoke some first")
                .with("most", KEYS_MAX)
        })?;
        self.forget(changing, &oldest).await
    }

    fn ended_first(&self) -> Option<Arc<Stored>> {
        let now = self.parts.clock.now();
        let table = self.table.load();
        let ended = table
            .values()
            .filter_map(|stored| Some((delegation::ended(&table, stored, now)?, stored)));
        ended
            .min_by_key(|(when, _)| *when)
            .map(|(_, stored)| Arc::clone(stored))
    }

    pub(super) async fn forget(&self, changing: &ChangeLock<'_>, stored: &Stored) -> Result<()> {
        let key_id = &stored.record.info.key_id;
        let expect = Expect::Revision(stored.revision);
        self.storage.put(changing.who, key_id, None, expect).await?;
        self.replace(key_id, None);
        Ok(())
    }

    /// Changes a key, unless that would leave the zone without a non-expiring admin key.
    pub(super) async fn change(
        &self,
        changing: &ChangeLock<'_>,
        before: &Stored,
        after: Record,
    ) -> Result<KeyInfo> {
        if changing.last_admin == LastAdmin::Stays
            && before.record.is_lasting_admin()
            && !after.is_lasting_admin()
        {
            self.check_other_admin(|key| key.key_id == after.info.key_id)
                .map_err(|error| error.with("key", &after.info.key_id))?;
        }
        let info = after.info.clone();
        self.write(changing, after, Expect::Revision(before.revision))
            .await?;
        Ok(info)
    }

    fn is_permanent_admin(&self, key: &Stored) -> bool {
        key.record.is_lasting_admin()
            && key.record.info.zone == self.parts.zone
            && self.ceiling(&self.table.load(), key) == Some(Rights::Admin)
    }

    /// Fails unless a non-expiring admin key remains besides the keys that are being weakened.
    pub(super) fn check_other_admin(&self, is_weakened: impl Fn(&KeyInfo) -> bool) -> Result<()> {
        let table = self.table.load();
        let mut others = table.values().filter(|key| !is_weakened(&key.record.info));
        if others.any(|stored| self.is_permanent_admin(stored)) {
            return Ok(());
        }
        Err(Error::conflict(
            "this is the last admin key that does not expire, and nobody could manage the \
             zone without it; create another admin key first",
        ))
    }

    /// Writes a record durably, then updates memory. If the outcome of the write is unknown, memory
    /// takes the record that can be read back or else drops the key, so that uncertainty never
    /// admits a caller.
    async fn write(&self, changing: &ChangeLock<'_>, record: Record, expect: Expect) -> Result<()> {
        let key_id = record.info.key_id.clone();
        let error = match self
            .storage
            .put(changing.who, &key_id, Some(record.encode()), expect)
            .await
        {
            Ok(revision) => {
                self.replace(&key_id, Some(Stored::new(record, revision)));
                return Ok(());
            }
            Err(error) => error,
        };
        if error.outcome() == Outcome::Unknown {
            let found = self.storage.get(&key_id).await.ok().flatten();
            self.replace(&key_id, found.and_then(|found| Stored::read(&found).ok()));
        }
        Err(error)
    }

    fn replace(&self, key_id: &str, stored: Option<Stored>) {
        let old = self.table.load_full();
        let mut table = Table::clone(&old);
        if let (Some(before), Some(after)) = (old.get(key_id), &stored)
            && (after.record.grant.is_some() || after.record.is_for_s3())
            && after.record.info == before.record.info
            && after.record.proposes == before.record.proposes
        {
            // Only the tokens of an OAuth grant or the hosts of an S3 credential have changed, so its
            // requests continue.
            let mut after = Stored::new(after.record.clone(), after.revision);
            after.revocation = before.revocation.clone();
            table.insert(key_id.to_owned(), Arc::new(after));
            self.table.store(Arc::new(table));
            return;
        }
        // Also cancel the in-flight requests of keys that were delegated from this key.
        let is_delegated_from_it = |key: &&Arc<Stored>| {
            delegation::chain(&old, key)
                .skip(1)
                .any(|link| link.record.info.key_id == key_id)
        };
        let delegated: Vec<_> = old.values().filter(is_delegated_from_it).collect();
        for key in &delegated {
            let renewed = Stored::new(key.record.clone(), key.revision);
            table.insert(key.record.info.key_id.clone(), Arc::new(renewed));
        }
        let before = match stored {
            Some(stored) => table.insert(key_id.to_owned(), Arc::new(stored)),
            None => table.remove(key_id),
        };
        self.table.store(Arc::new(table));
        for key in before.iter().chain(delegated) {
            key.revocation.revoke();
        }
    }
}

impl RowFollower for KeyStore {
    fn prepare(self: Arc<Self>, changes: &[RowChange]) -> Option<ApplyRows> {
        let decode = |RowChange { name, value, .. }: &RowChange| {
            let record = value.as_ref().map(|value| Record::decode(name, value));
            Some((name.clone(), record.transpose().ok()?))
        };
        let records: Vec<_> = changes.iter().map(decode).collect::<Option<_>>()?;
        Some(Box::new(move |revision| {
            for (key_id, record) in records {
                self.replace(&key_id, record.map(|record| Stored::new(record, revision)));
            }
        }))
    }
}

impl Stored {
    fn new(record: Record, revision: Revision) -> Self {
        Self {
            record,
            revocation: Revocation::default(),
            revision,
        }
    }

    fn read(setting: &Setting) -> Result<Self> {
        let record = Record::decode(&setting.name, &setting.value)?;
        Ok(Self::new(record, setting.revision))
    }
}

/// Finds the key that has this secret, even if the key has ended.
pub(super) fn by_secret<'t>(table: &'t Table, secret: &str) -> Option<&'t Arc<Stored>> {
    let secret = Secret::parse(secret)?;
    // Comparing two BLAKE3 hashes takes constant time.
    table
        .get(secret.key_id())
        .filter(|key| key.record.hash == secret.hash() && !key.record.is_for_s3())
}

pub(super) async fn read_all(storage: &KeyStorage) -> Result<Table> {
    let mut table = Table::new();
    let mut after: Option<String> = None;
    loop {
        let page = storage.list(after.as_deref(), PAGE).await?;
        after = page.last().map(|setting| setting.name.clone());
        for setting in &page {
            let stored = Stored::read(setting)?;
            table.insert(stored.record.info.key_id.clone(), Arc::new(stored));
        }
        if page.is_empty() {
            return Ok(table);
        }
    }
}
