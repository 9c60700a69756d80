//! What a departure does to the accounts and keys of one zone.

use std::collections::BTreeSet;

use nexus_api::path::shown;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, PrincipalKind, Rights};
use serde::{Deserialize, Serialize};

use super::roster::Account;
use super::store::{LastAdmin, Stored, Table};
use super::{People, delegation, users};

/// What a person is recognised by in other zones.
#[derive(Clone, Serialize, Deserialize)]
pub struct Identity {
    email: Option<String>,
    subject: Option<String>,
    /// When the person left. Their name or address may have been given to somebody else since.
    pub until: Option<i64>,
}

impl Identity {
    fn of(account: &Account) -> Self {
        // A deactivated account keeps its address only in its profile.
        let listed = || users::email(account.profile()?.address().map(str::to_owned)).ok()?;
        Self {
            email: account.email.clone().or_else(listed),
            subject: account.subject.clone(),
            until: account.left_at.or(account.deleted),
        }
    }

    /// Returns whether both are the same person, or `None` if nothing can be compared.
    fn is_same(&self, other: &Self) -> Option<bool> {
        let subjects = self.subject.as_ref().zip(other.subject.as_ref());
        let emails = self.email.as_ref().zip(other.email.as_ref());
        subjects.or(emails).map(|(own, theirs)| own == theirs)
    }
}

/// The part of an account that locks its user out, which a restore must not take back.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Standing {
    /// Whether the credentials were ended, and the account has not been enabled since.
    pub has_left: bool,
    disabled: bool,
    deleted: Option<i64>,
    deletions: u32,
    /// Present if the directory has deactivated the user: whether an administrator has done so too.
    stays_disabled: Option<bool>,
}

impl Standing {
    pub(super) fn of(account: &Account) -> Self {
        let inactive = account.profile().filter(|it| it.is_inactive);
        Self {
            has_left: account.has_left || account.deleted.is_some(),
            disabled: account.disabled,
            deleted: account.deleted,
            deletions: account.deletions,
            stays_disabled: inactive.map(|it| it.stays_disabled),
        }
    }

    /// Returns whether the account is disabled or deleted.
    #[must_use]
    pub const fn is_locked_out(self) -> bool {
        self.disabled || self.deleted.is_some()
    }

    /// Returns an earlier state of the account with these restrictions, unless it has them all.
    pub(super) fn imposed_on(self, earlier: &Account) -> Option<Account> {
        let mut account = earlier.clone();
        if let (Some(time), None) = (self.deleted, earlier.deleted) {
            account = account.deleted_at(Timestamp(time));
        }
        if account.deletions < self.deletions {
            (account.password, account.deletions) = (None, self.deletions);
        }
        if let Some(profile) = account.profile.as_mut().filter(|it| it.is_listed()) {
            profile.stays_disabled |= self.stays_disabled.unwrap_or(self.disabled);
            if self.stays_disabled.is_some() {
                (profile.is_inactive, account.email) = (true, None);
                profile.attributes.insert("active".into(), false.into());
            }
        }
        account.disabled |= self.disabled;
        account.has_left |= self.has_left;
        (Self::of(&account) != Self::of(earlier)).then_some(account)
    }
}

/// Only `check_offboarding` checks permissions. A user who has only keys counts as having an account.
#[doc(hidden)]
#[compile_once]
impl People {
    /// Fails unless the caller may offboard this user, and the successor can take over.
    pub async fn check_offboarding(
        &self,
        who: &Context,
        name: &str,
        successor: Option<&str>,
    ) -> Result<()> {
        self.keys.permit(who).await?;
        if who.principal.kind == PrincipalKind::Agent {
            return Err(Error::denied(
                "an agent cannot offboard a person; ask an administrator",
            ));
        }
        self.account(name)?;
        if let Some(successor) = successor
            && (successor == name || self.account(successor)?.ceiling().is_none())
        {
            return Err(Error::invalid(
                "the successor is leaving or disabled; name an active user",
            )
            .with("successor", shown(successor)));
        }
        self.check_dispensable(name)
    }

    /// Disables an account, and ends its credentials for good.
    pub async fn offboard(&self, who: &Context, name: &str) -> Result<()> {
        let known = self.account(name)?;
        let is_consequence = who.principal.kind == PrincipalKind::System;
        if is_consequence && known.has_left && self.keys_of(name).is_empty() {
            return Ok(());
        }
        let last_admin = if is_consequence {
            LastAdmin::MayGo
        } else {
            LastAdmin::Stays
        };
        let stored = self.store_account(who, name, last_admin, move |found| {
            let mut user = found.unwrap_or(known);
            user.end_credentials();
            users::set_disabled(&mut user, true).map(|()| user)
        });
        stored.await.map(drop)
    }

    /// Returns whether an account has admin rights, even if it is disabled.
    #[must_use]
    pub fn is_admin(&self, name: &str) -> bool {
        self.account(name)
            .is_ok_and(|it| it.rights == Rights::Admin)
    }

    /// Says what remains to be done by hand if this user is an administrator and leaves.
    #[must_use]
    pub fn advice_on_leaving(&self, name: &str) -> Vec<String> {
        let (nexus, mut advice) = (format!("nexus --zone {}", self.parts().zone), Vec::new());
        if self.is_admin(name) {
            advice.push(format!(
                "hooks, SCIM tokens and keys for other users or zones that user:{name} made as an administrator \
                 stay; review `{nexus} hooks list` and `{nexus} keys list`"
            ));
        }
        if self.check_not_last_admin(name).is_err() {
            advice.push(format!(
                "the zone's last admin key goes with user:{name}; make another with `{nexus} keys \
                 create NAME --rights admin`"
            ));
        }
        advice
    }

    /// Gives an account the restrictions that a restore has taken from it.
    pub async fn impose(&self, who: &Context, name: &str, standing: Standing) -> Result<()> {
        let Some(imposed) = self
            .account(name)
            .ok()
            .and_then(|it| standing.imposed_on(&it))
        else {
            return Ok(());
        };
        let stored = self.store_account(who, name, LastAdmin::MayGo, move |found| {
            Ok(found.map_or(imposed, |user| standing.imposed_on(&user).unwrap_or(user)))
        });
        stored.await.map(drop)
    }

    /// Returns what other zones need to know about a user.
    pub fn standing(&self, name: &str) -> Result<(Standing, Identity)> {
        let account = self.account(name)?;
        Ok((Standing::of(&account), Identity::of(&account)))
    }

    /// Returns when a user first appeared, if there is such a user.
    #[must_use]
    pub fn known_since(&self, name: &str) -> Option<i64> {
        Some(self.account(name).ok()?.created)
    }

    /// Returns the users who are locked out, or whose credentials were once ended.
    #[must_use]
    pub fn restricted_users(&self) -> Vec<String> {
        let all = self.roster.users.all();
        let restricted = all.iter().filter(|(_, it)| it.disabled || it.deletions > 0);
        restricted.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the users who have this identity.
    #[must_use]
    pub fn users_with(&self, identity: &Identity) -> Vec<String> {
        let all = self.roster.users.all();
        let same = all
            .iter()
            .filter(|(_, it)| identity.is_same(&Identity::of(it)) == Some(true));
        same.map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether there is a user of this name, who may or may not have this identity.
    #[must_use]
    pub fn has_namesake(&self, name: &str, identity: &Identity) -> bool {
        self.account(name)
            .is_ok_and(|it| identity.is_same(&Identity::of(&it)).is_none())
    }

    /// Returns a user, their agents and their delegates, each as `kind:id`.
    #[must_use]
    pub fn actors_of(&self, name: &str) -> BTreeSet<String> {
        let table = self.keys.store.table.load();
        let keys = table
            .values()
            .filter(|key| self.roster.acts_for(&table, key, name));
        keys.map(|key| holder(key))
            .chain([format!("user:{name}")])
            .collect()
    }

    /// Describes the keys of those actors that are neither revoked nor expired.
    #[must_use]
    pub fn keys_of(&self, name: &str) -> Vec<String> {
        self.describe_keys(&|table, key| {
            self.roster.acts_for(table, key, name)
                && delegation::ended(table, key, self.now()).is_none()
        })
    }

    /// Describes all keys and accounts with which somebody can enter the zone.
    #[must_use]
    pub fn valid_credentials(&self) -> Vec<String> {
        let mut all =
            self.describe_keys(&|table, key| self.keys.store.bearer(table, key).is_some());
        for (name, user) in self
            .roster
            .users
            .all()
            .iter()
            .filter(|(_, it)| it.ceiling().is_some())
        {
            let password = if user.password.is_some() {
                ", with its password"
            } else {
                ""
            };
            all.push(format!("account user:{name}{password}"));
        }
        all
    }

    fn describe_keys(&self, is_meant: &dyn Fn(&Table, &Stored) -> bool) -> Vec<String> {
        let table = self.keys.store.table.load();
        let describe = |key: &Stored| {
            let kind = if key.record.grant.is_some() {
                "OAuth grant"
            } else {
                "key"
            };
            let info = &key.record.info;
            format!("{kind} {} ({}) of {}", info.key_id, info.name, holder(key))
        };
        table
            .values()
            .filter(|key| is_meant(&table, key))
            .map(|key| describe(key))
            .collect()
    }
}

fn holder(key: &Stored) -> String {
    format!("{}:{}", key.record.info.kind.as_str(), key.record.info.id)
}
