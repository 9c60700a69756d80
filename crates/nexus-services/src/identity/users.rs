//! User accounts: creating, changing and deleting them, and setting passwords.

use std::sync::Arc;

use nexus_api::path::shown;
use nexus_api::{CreateUser, SetPassword, UpdateUser, User};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, PrincipalKind, Revocation, Rights};

use super::roster::{Account, is_of_user};
use super::sessions::is_from_sign_in;
use super::store::LastAdmin;
use super::{FIRST_ADMIN, People, rules};
use crate::profile::{EntryKind, Profile};
use crate::task::run_to_completion;

/// Unless stated otherwise, these methods return `PermissionDenied` if the caller may not
/// administer the zone. They return `Conflict` if the change would leave the zone without an
/// administrator.
#[compile_once]
impl People {
    /// Creates an account. Returns `AlreadyExists` if an existing or deleted account has the same
    /// name or email address.
    pub async fn create_user(&self, who: &Context, ask: CreateUser) -> Result<User> {
        self.permit_account(who, ask.email.is_some() || ask.subject.is_some())
            .await?;
        let name = bare(&ask.name);
        rules::check_bearer(name, &self.parts().zone)?;
        let is_alike = |other: &str| other != name && other.eq_ignore_ascii_case(name);
        if name == "everyone" || self.roster.users.all().keys().any(|other| is_alike(other)) {
            return Err(Error::invalid(
                "this name could be confused with `everyone` or with another user; choose \
                 another name",
            )
            .with("user", shown(name)));
        }
        let account = Account {
            email: email(ask.email)?,
            subject: ask.subject.filter(|subject| !subject.is_empty()),
            rights: ask.rights.unwrap_or(Rights::ReadWrite),
            created: self.now().0,
            ..Account::default()
        };
        let made = self.change_user(who, name, |found| match found {
            Ok(_) => Err(Error::already_exists(
                "a user with this name exists or was deleted; choose another name, or restore \
                 the user with `nexus users enable`",
            )),
            Err(_) => Ok(account),
        });
        Ok(describe(name, &*made.await?))
    }

    /// Returns all accounts.
    pub async fn users(&self, who: &Context) -> Result<Vec<User>> {
        self.keys.permit(who).await?;
        let all = self.roster.users.all();
        Ok(all
            .iter()
            .map(|(name, user)| describe(name, user))
            .collect())
    }

    /// Changes an account.
    pub async fn update_user(&self, who: &Context, ask: UpdateUser) -> Result<User> {
        let sets_login = ask.email.is_some() || ask.subject.is_some() || ask.scim_name.is_some();
        self.permit_account(who, sets_login).await?;
        let name = bare(&ask.name).to_owned();
        let handover = ask.scim_name.clone().map(|it| (it, self.new_profile()));
        let implied = self
            .implied_account(&name)
            .filter(|_| ask.disabled == Some(true));
        let changed = self.change_user(who, &name, move |found| {
            let mut user = found.or_else(|missing| implied.ok_or(missing))?;
            if ask.email.is_some() {
                user.email = email(ask.email)?;
            }
            if let Some(subject) = ask.subject {
                (user.subject, user.issuer) = (Some(subject).filter(|text| !text.is_empty()), None);
            }
            if let Some((scim_name, new)) = handover {
                hand_over(&mut user, &scim_name, new)?;
            }
            if let Some(disabled) = ask.disabled {
                set_disabled(&mut user, disabled)?;
            }
            user.rights = ask.rights.unwrap_or(user.rights);
            Ok(user)
        });
        Ok(describe(&name, &*changed.await?))
    }

    /// Deletes an account.
    pub async fn delete_user(&self, who: &Context, name: &str) -> Result<User> {
        self.keys.permit(who).await?;
        let (name, now) = (bare(name), self.now());
        let known = self.account(name);
        let changed =
            self.change_user(who, name, move |found| Ok(found.or(known)?.deleted_at(now)));
        Ok(describe(name, &*changed.await?))
    }

    /// Sets a password. A user who is not an administrator can change their own by giving the
    /// current one. A key alone is not enough, because it may allow less than a login would.
    pub async fn set_password(&self, who: &Context, ask: SetPassword) -> Result<User> {
        let (name, caller) = (bare(&ask.name), &who.principal);
        let mut proven = None;
        if caller.rights < Rights::Admin && caller.kind == PrincipalKind::User && caller.id == name
        {
            proven.clone_from(&self.roster.users.find(name)?.password);
            if !self
                .is_password(name, proven.clone(), ask.current.unwrap_or_default())
                .await?
            {
                return Err(Error::denied(
                    "the current password is wrong; an administrator can set a new \
                     password without it",
                ));
            }
        } else {
            self.permit_account(who, true).await?;
        }
        let password = Some(self.hash_password(ask.password).await?);
        let changed = self.change_user(who, name, move |found| match found? {
            user if proven.is_none() || proven == user.password => Ok(Account { password, ..user }),
            _ => Err(Error::conflict(
                "the password was changed by another request; try again with the new \
                 password",
            )),
        });
        Ok(describe(name, &*changed.await?))
    }

    /// Checks that the caller may change an account. Only a person decides who can sign in to it.
    async fn permit_account(&self, who: &Context, sets_login: bool) -> Result<()> {
        match sets_login {
            true => {
                self.keys
                    .permit_person(who, "set how a user signs in")
                    .await
            }
            false => self.keys.permit(who).await,
        }
    }

    /// Stores an account, and revokes the keys, logins and in-flight requests that it no longer
    /// allows.
    pub(super) async fn change_user(
        &self,
        who: &Context,
        name: &str,
        change: impl FnOnce(Result<Account>) -> Result<Account> + Send + 'static,
    ) -> Result<Arc<Account>> {
        self.store_account(who, name, LastAdmin::Stays, change)
            .await
    }

    pub(super) async fn store_account(
        &self,
        who: &Context,
        name: &str,
        last_admin: LastAdmin,
        change: impl FnOnce(Result<Account>) -> Result<Account> + Send + 'static,
    ) -> Result<Arc<Account>> {
        let (people, who, name) = (self.clone(), who.clone(), name.to_owned());
        run_to_completion(async move {
            let (store, users) = (&people.keys.store, &people.roster.users);
            let mut changing = store.changing(&who).await?;
            changing.last_admin = last_admin;
            let before = users.get(&name).unwrap_or_default();
            let mut after = change(users.find(&name).map(Arc::unwrap_or_clone))?;
            after.has_left &= after.ceiling().is_none();
            let left_at = before.left_at.or(before.deleted);
            after.left_at = after
                .has_left
                .then(|| left_at.unwrap_or_else(|| people.now().0));
            people.check_account(&name, &after)?;
            if last_admin == LastAdmin::Stays && after.ceiling() != Some(Rights::Admin) {
                people.check_dispensable(&name)?;
            }
            let is_rebound = before.subject.is_some() && after.subject != before.subject;
            let (signs_out, is_deleted) = (
                is_rebound || after.password != before.password,
                after.deleted.is_some() || after.deletions != before.deletions,
            );
            let ended = store.revoke_all(&changing, 0, |table, key| {
                let agent = people.roster.agent_of(table, key).filter(|_| is_deleted);
                let key = &key.record.info;
                is_of_user(key, &name) && (is_deleted || signs_out && is_from_sign_in(key))
                    || agent.is_some_and(|(_, agent)| agent.owner == name)
            });
            ended.await?;
            let is_lowered = is_rebound || after.ceiling() < before.ceiling();
            if is_lowered {
                after.revocation = Revocation::default();
            }
            let stored = store
                .change_limits(&changing, users.put(&who, &name, || Ok(after)))
                .await;
            if is_lowered && !Arc::ptr_eq(&before, &users.get(&name).unwrap_or_default()) {
                before.revocation.revoke();
            }
            stored
        })
        .await
    }

    /// Returns a user's stored or [implied](Self::implied_account) account.
    pub(super) fn account(&self, name: &str) -> Result<Account> {
        let stored = self.roster.users.find(name).map(Arc::unwrap_or_clone);
        stored.or_else(|missing| self.implied_account(name).ok_or(missing))
    }

    /// Returns an account for a user who has only keys. It limits none of them.
    fn implied_account(&self, name: &str) -> Option<Account> {
        let table = self.keys.store.table.load();
        let theirs = table
            .values()
            .filter(|key| self.roster.acts_for(&table, key, name));
        let keys = Vec::from_iter(theirs.map(|key| &key.record.info));
        let valid = keys.iter().filter(|key| key.revoked.is_none());
        Some(Account {
            rights: valid
                .map(|key| key.rights)
                .fold(Rights::ReadWrite, Ord::max),
            created: keys.iter().map(|key| key.created.0).min()?,
            ..Account::default()
        })
    }

    pub(super) fn new_profile(&self) -> Profile {
        Profile::new(self.parts().entropy.id(), self.now())
    }

    fn check_account(&self, name: &str, account: &Account) -> Result<()> {
        if let Some(profile) = account.profile() {
            if name == FIRST_ADMIN {
                return Err(Error::conflict(
                    "the user `admin` cannot be handed to a directory, so that access can be recovered",
                ));
            }
            let all = self.roster.users.all();
            profile.check_unique(
                EntryKind::User,
                all.values().map(Arc::as_ref).filter_map(Account::profile),
            )?;
        }
        for (other, theirs) in self
            .roster
            .users
            .all()
            .iter()
            .filter(|(other, _)| *other != name)
        {
            let same = |one: &Option<String>, other| one.is_some() && one == other;
            if same(&account.email, &theirs.email) || same(&account.subject, &theirs.subject) {
                return Err(Error::already_exists(
                    "another user has this email address or subject; remove it from that \
                     user first",
                )
                .with("user", shown(other)));
            }
        }
        Ok(())
    }

    /// Fails unless the zone can be administered without this user.
    pub(super) fn check_dispensable(&self, name: &str) -> Result<()> {
        if name == FIRST_ADMIN {
            return Err(Error::conflict(
                "the user `admin` must remain an administrator so that access can be \
                 recovered; give it admin rights, and revoke its keys to lock it out",
            ));
        }
        self.check_not_last_admin(name)
    }

    pub(super) fn check_not_last_admin(&self, name: &str) -> Result<()> {
        // A departure or a restore may already have ended the last admin key.
        if self.keys.store.check_other_admin(|_| false).is_err() {
            return Ok(());
        }
        self.keys.store.check_other_admin(|key| match key.kind {
            PrincipalKind::Agent => self
                .roster
                .agents
                .get(&key.id)
                .is_some_and(|agent| agent.owner == name),
            _ => key.id == name,
        })
    }
}

/// Disables an account, or enables it and reverses its deletion.
pub(super) fn set_disabled(user: &mut Account, disabled: bool) -> Result<()> {
    if let Some(profile) = user.profile.as_mut().filter(|it| it.is_inactive) {
        if !disabled {
            return Err(Error::conflict(
                "the directory has deactivated this user; activate the user there, or take \
                 the account back with `nexus users set NAME --scim-name ''`",
            ));
        }
        profile.stays_disabled = true;
    }
    (user.disabled, user.deleted) = (disabled, user.deleted.filter(|_| disabled));
    Ok(())
}

/// Lists an account in the directory under `scim_name`, or takes it out if that is empty.
fn hand_over(user: &mut Account, scim_name: &str, new: Profile) -> Result<()> {
    if scim_name.trim().is_empty() {
        if let Some(profile) = &mut user.profile {
            profile.unlist();
        }
        return Ok(());
    }
    if user.deleted.is_some() {
        return Err(Error::conflict(
            "the account is deleted; restore it with `nexus users enable` first",
        ));
    }
    let now = new.modified;
    let profile = user.profile.get_or_insert_with(|| Box::new(new));
    profile.modified = now;
    if let (false, Some(email)) = (profile.is_listed(), &user.email) {
        let emails = serde_json::json!([{"value": email, "type": "work", "primary": true}]);
        profile.attributes.insert("emails".into(), emails);
    }
    profile
        .attributes
        .insert("userName".into(), scim_name.into());
    profile
        .attributes
        .insert("active".into(), (!profile.is_inactive).into());
    Ok(())
}

pub(super) fn bare(name: &str) -> &str {
    name.strip_prefix("user:").unwrap_or(name)
}

/// Validates and normalises an email address. Returns `None` for an empty one.
pub(super) fn email(text: Option<String>) -> Result<Option<String>> {
    let text = text.unwrap_or_default().trim().to_ascii_lowercase();
    let has_parts = text
        .split_once('@')
        .is_some_and(|(name, host)| !name.is_empty() && !host.is_empty());
    match text.is_empty() {
        true => Ok(None),
        false if has_parts && rules::check_id(&text).is_ok() => Ok(Some(text)),
        false => Err(Error::invalid(
            "invalid email address; expected, for example, ann@example.org",
        )
        .with("email", shown(&text))),
    }
}

fn describe(name: &str, account: &Account) -> User {
    User {
        name: name.to_owned(),
        email: account.email.clone(),
        subject: account.subject.clone(),
        rights: account.rights,
        has_password: account.password.is_some(),
        disabled: account.ceiling().is_none(),
        created: Timestamp(account.created),
        deleted: account.deleted.map(Timestamp),
        scim_name: account
            .profile()
            .and_then(|it| it.name(EntryKind::User))
            .map(str::to_owned),
    }
}
