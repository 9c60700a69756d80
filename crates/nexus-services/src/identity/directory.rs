//! Applies the changes of an external directory to the accounts and groups of a zone.
//!
//! Roles refer to names, in other zones too. An entry therefore gets an unused name when it is
//! created, keeps it when the directory renames it, and reserves it after its deletion.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use nexus_api::path::shown;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Rights};
use serde_json::{Map, Value};
use tokio::sync::OwnedMutexGuard;

use super::roster::Account;
use super::{FIRST_ADMIN, People, rules, users};
use crate::profile::{EntryKind, Profile};
use crate::sharing::Shares;
use crate::task::run_to_completion;

/// Keeps the directory's groups apart from `operators` and from groups that administrators make.
const GROUP_PREFIX: &str = "scim-";
const NAME_BYTES_MAX: usize = 100;

/// Is called with the name of a user who has left or returned. Its error fails the request.
pub type AccountListener = dyn Fn(String) -> BoxFuture<'static, Result<()>> + Send + Sync;

/// Exclusive access to the users and groups that an external directory manages.
///
/// # Cancel safety
///
/// A change that has started runs to completion even if its future is dropped.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Directory {
    people: People,
    shares: Arc<Shares>,
    who: Context,
    listener: Option<Arc<AccountListener>>,
    _turn: Arc<OwnedMutexGuard<()>>,
}

/// The entries of the directory at one moment.
pub struct Listing {
    users: Arc<BTreeMap<String, Arc<Account>>>,
    groups: Arc<BTreeMap<String, Arc<Profile>>>,
}

/// A user or group that is or was in the directory.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// Whether it is a user or a group.
    pub kind: EntryKind,
    /// Its name in the zone.
    pub name: &'a str,
    /// Its description.
    pub profile: &'a Profile,
}

/// The new state of an entry.
pub struct EntryChange {
    /// Whether it is a user or a group.
    pub kind: EntryKind,
    /// Its name in the zone, unless it is new.
    pub name: Option<String>,
    /// All its attributes.
    pub attributes: Map<String, Value>,
    /// The members that a group loses.
    pub leaving: Vec<(EntryKind, String)>,
    /// The members that a group gains.
    pub joining: Vec<(EntryKind, String)>,
}

impl Listing {
    /// Returns all entries, including those that have left the directory.
    pub fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let users = self.users.iter().filter_map(|(name, user)| {
            Some(Entry {
                kind: EntryKind::User,
                name,
                profile: user.profile.as_deref()?,
            })
        });
        users.chain(self.groups.iter().map(|(name, profile)| Entry {
            kind: EntryKind::Group,
            name,
            profile,
        }))
    }

    /// Returns the entry with this name in the zone, if it is still in the directory.
    #[must_use]
    pub fn get<'a>(&'a self, kind: EntryKind, name: &'a str) -> Option<Entry<'a>> {
        let profile: &Profile = match kind {
            EntryKind::User => self.users.get(name)?.profile()?,
            EntryKind::Group => self.groups.get(name)?.as_ref(),
        };
        profile.is_listed().then_some(Entry {
            kind,
            name,
            profile,
        })
    }
}

#[compile_once]
impl Directory {
    /// Waits for earlier requests. Returns `PermissionDenied` unless the caller has a SCIM token.
    pub async fn open(people: People, shares: Arc<Shares>, who: Context) -> Result<Directory> {
        let _turn = Arc::new(Arc::clone(&people.roster.provisioning).lock_owned().await);
        people.check_scim_token(&who.principal)?;
        Ok(Self {
            people,
            shares,
            who,
            listener: None,
            _turn,
        })
    }

    /// Reports departures and returns to `listener`, also when a request is repeated.
    #[must_use]
    pub fn with_listener(self, listener: Arc<AccountListener>) -> Self {
        Self {
            listener: Some(listener),
            ..self
        }
    }

    async fn notify(&self, name: &str) -> Result<()> {
        match &self.listener {
            Some(listener) => listener(name.to_owned()).await,
            None => Ok(()),
        }
    }

    /// Returns the current entries.
    #[must_use]
    pub fn listing(&self) -> Listing {
        Listing {
            users: self.people.roster.users.all(),
            groups: self.shares.provisioned.all(),
        }
    }

    /// Returns the direct members of a group, or the groups that a user is directly in.
    pub fn related(&self, entry: Entry<'_>) -> Result<Vec<(EntryKind, String)>> {
        if entry.kind == EntryKind::Group {
            return self.shares.direct_members(entry.name);
        }
        let groups = self.shares.direct_groups(entry.kind, entry.name)?;
        Ok(groups
            .into_iter()
            .map(|name| (EntryKind::Group, name))
            .collect())
    }

    /// Creates or changes an entry, and returns its name in the zone.
    pub async fn save(&self, change: EntryChange) -> Result<String> {
        let this = self.clone();
        run_to_completion(async move {
            let name = match &change.name {
                Some(name) => name.clone(),
                None => this.unused_name(&change).await?,
            };
            match change.kind {
                EntryKind::User => this.save_user(&name, change).await?,
                EntryKind::Group => this.save_group(&name, change).await?,
            }
            Ok(name)
        })
        .await
    }

    /// Deletes an entry. Its name in the zone stays reserved.
    pub async fn delete(&self, kind: EntryKind, name: String) -> Result<()> {
        let this = self.clone();
        run_to_completion(async move {
            let Self {
                people,
                shares,
                who,
                ..
            } = &this;
            if kind == EntryKind::User {
                // The entry stays until every zone is done, so that the directory can repeat the request.
                people.offboard(who, &name).await?;
                this.notify(&name).await?;
                let now = people.now();
                people
                    .change_user(who, &name, move |found| {
                        Ok(still_listed(found?)?.deleted_at(now))
                    })
                    .await?;
                return shares.end_memberships(who, kind, &name).await;
            }
            shares.end_memberships(who, kind, &name).await?;
            let mut profile = Arc::unwrap_or_clone(shares.provisioned.find(&name)?);
            profile.unlist();
            shares
                .provisioned
                .put(who, &name, || Ok(profile))
                .await
                .map(drop)
        })
        .await
    }

    async fn unused_name(&self, change: &EntryChange) -> Result<String> {
        let wanted = change.attributes.get(change.kind.naming_attribute());
        let mut base = plain_name(wanted.and_then(Value::as_str).unwrap_or_default());
        if change.kind == EntryKind::Group {
            base.insert_str(0, GROUP_PREFIX);
        }
        let (mut name, mut number) = (base.clone(), 1);
        while self.is_reserved(change.kind, &name)
            || self.shares.is_name_in_use(change.kind, &name).await?
        {
            number += 1;
            name = format!("{base}-{number}");
        }
        Ok(name)
    }

    fn is_reserved(&self, kind: EntryKind, name: &str) -> bool {
        let roster = &self.people.roster;
        match kind {
            EntryKind::Group => self.shares.provisioned.get(name).is_some(),
            EntryKind::User => {
                [FIRST_ADMIN, "everyone"].contains(&name)
                    || rules::check_bearer(name, &self.people.parts().zone).is_err()
                    || roster
                        .users
                        .all()
                        .keys()
                        .any(|other| other.eq_ignore_ascii_case(name))
                    || roster
                        .agents
                        .all()
                        .values()
                        .any(|agent| agent.owner == name)
            }
        }
    }

    async fn save_user(&self, name: &str, change: EntryChange) -> Result<()> {
        let (people, own) = (self.people.clone(), name.to_owned());
        let was_disabled = people.roster.users.get(name).is_some_and(|it| it.disabled);
        let changed = self.people.change_user(&self.who, name, move |found| {
            let now = people.now().0;
            let user = match (found, change.name.is_some()) {
                (found, true) => still_listed(found?)?,
                (Ok(_), false) => {
                    return Err(Error::unavailable(
                        "the account's name was just taken; try again",
                    ));
                }
                (Err(_), false) => Account {
                    rights: Rights::ReadWrite,
                    created: now,
                    profile: Some(Box::new(people.new_profile())),
                    ..Account::default()
                },
            };
            let user = with_attributes(user, change.attributes, now);
            check_address(&people, &own, &user).map(|()| user)
        });
        let user = changed.await?;
        let is_deactivated = user.has_left && user.profile().is_some_and(|it| it.is_inactive);
        if is_deactivated || was_disabled && !user.disabled {
            self.notify(name).await?;
        }
        Ok(())
    }

    async fn save_group(&self, name: &str, change: EntryChange) -> Result<()> {
        let groups = &self.shares.provisioned;
        let mut profile = groups
            .get(name)
            .map_or_else(|| self.people.new_profile(), Arc::unwrap_or_clone);
        if profile.attributes == change.attributes
            && change.leaving.is_empty()
            && change.joining.is_empty()
        {
            return Ok(());
        }
        (profile.attributes, profile.modified) = (change.attributes, self.people.now().0);
        profile.check_unique(EntryKind::Group, groups.all().values().map(|it| &**it))?;
        groups.put(&self.who, name, || Ok(profile)).await?;
        self.shares
            .change_members(&self.who, name, &change.leaving, &change.joining)
            .await
    }
}

fn still_listed(user: Account) -> Result<Account> {
    match user.profile() {
        Some(_) => Ok(user),
        None => Err(Error::not_found(
            "an administrator has just taken this user out of the directory",
        )),
    }
}

/// Returns the account as the directory's new attributes make it.
fn with_attributes(mut user: Account, attributes: Map<String, Value>, now: i64) -> Account {
    let before = user.profile.take().unwrap_or_default();
    let active = attributes.get("active").and_then(Value::as_bool);
    let after = Profile {
        id: before.id.clone(),
        created: before.created,
        modified: if attributes == before.attributes {
            before.modified
        } else {
            now
        },
        is_inactive: active.map_or(before.is_inactive, |active| !active),
        stays_disabled: if before.is_inactive {
            before.stays_disabled
        } else {
            user.disabled
        },
        attributes,
    };
    user.disabled = after.is_inactive || after.stays_disabled;
    if after.is_inactive {
        if before.is_listed() && !before.is_inactive {
            user.end_credentials();
        }
        user.email = None;
    } else if before.is_inactive || after.address() != before.address() {
        // Whoever has the address of an account without a subject can claim it. Providers reactivate
        // an old entry for a new person with the same user name.
        let may_be_claimed = user.rights < Rights::Admin && user.deletions == 0;
        let address = users::email(after.address().map(str::to_owned))
            .ok()
            .flatten();
        if address != user.email {
            user.email = address.filter(|_| may_be_claimed || user.subject.is_some());
        }
    }
    Account {
        profile: Some(Box::new(after)),
        ..user
    }
}

/// Refuses the address of an account that the directory does not manage, and says how to link the two.
fn check_address(people: &People, own: &str, user: &Account) -> Result<()> {
    match user.email.as_deref().and_then(|email| people.by_email(email)) {
        Some((name, other)) if name != own && other.profile().is_none() => Err(Error::already_exists(
            "an account that was made by hand has this email address; hand it over with `nexus users \
             set ACCOUNT --scim-name USERNAME`, or remove its address",
        )
        .with("account", shown(&name))),
        _ => Ok(()),
    }
}

/// Converts a name from the directory to one that needs no quotes, and that no guest can have.
fn plain_name(text: &str) -> String {
    let text = text.to_lowercase();
    let words = text.split(|it: char| !it.is_alphanumeric() && !"@._".contains(it));
    let mut name = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    match name.trim_start_matches(['@', '.', '-']) {
        "" => "unnamed".to_owned(),
        name => name.to_owned(),
    }
}
