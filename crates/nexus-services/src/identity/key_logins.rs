//! Signing a browser in with an API key, or with a one-time link that a key has created.
//!
//! Such logins and links are stored as keys that are delegated from that key, so they end with it.
//! A login authenticates as the key itself. A link can only be exchanged for a login.

use std::sync::Arc;

use nexus_api::ROOT_ZONE;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, KeyService, NewKey, Principal, Rights};
use serde::{Deserialize, Serialize};

use super::People;
use super::delegation::{ended, issued_by_holder};
use super::record::{KEY_LOGIN, LOGIN_LINK};
use super::sessions::{SESSION_NANOS, SESSIONS_MAX, is_session};
use super::store::{ChangeLock, KeyStore, Stored};
use crate::task::run_to_completion;

/// How long a sign-in link is valid.
pub const LOGIN_LINK_SECONDS: i64 = 300;

/// What a [`LoginRequest`] does with its secret.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginStep {
    /// Creates a login for an API key.
    WithKey,
    /// Creates a one-time link for an API key.
    CreateLink,
    /// Exchanges a link for a login.
    WithLink,
    /// Ends a login of any kind.
    SignOut,
}

/// A request to the zone that stores a secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct LoginRequest {
    /// The action.
    pub step: LoginStep,
    /// The secret of a key, link or login.
    pub secret: String,
    /// The zone that the browser has opened. The root zone's URL accepts the keys of all zones.
    pub zone: String,
}

/// The result of a [`LoginRequest`]. It is empty after signing out.
#[derive(Default, Serialize, Deserialize)]
pub struct LoginSecret {
    /// The id of the key's holder.
    pub user: String,
    /// The secret of the new login or link.
    pub secret: String,
}

impl LoginStep {
    /// Returns the error for a secret that is not valid for this step.
    #[must_use]
    pub fn refusal(self) -> Error {
        Error::unauthenticated(match self {
            Self::WithKey | Self::CreateLink => {
                "this is not an API key, or it is expired or revoked; check it, or ask an \
                 administrator for a new key"
            }
            Self::WithLink => {
                "the sign-in link is invalid, has expired or was already used; run `nexus console` \
                 for a new link"
            }
            Self::SignOut => "the cookie is not a login, or the login has already ended",
        })
    }

    fn accepts(self, key: &Stored) -> bool {
        match self {
            Self::WithKey | Self::CreateLink => !key.record.is_for_browser(),
            Self::WithLink => key.record.is_marked(LOGIN_LINK),
            Self::SignOut => key.record.is_marked(KEY_LOGIN) || is_session(&key.record.info),
        }
    }
}

#[compile_once]
impl People {
    /// Returns whether any active account has a password.
    #[must_use]
    pub fn has_passwords(&self) -> bool {
        let users = self.roster.users.all();
        users
            .values()
            .any(|user| user.password.is_some() && user.ceiling().is_some())
    }

    /// Creates or ends a login or link. Returns `Unauthenticated` if the secret is not valid, and
    /// `PermissionDenied` if it gives no access to the browser's zone.
    pub async fn browser_login(&self, request: LoginRequest) -> Result<LoginSecret> {
        let (store, step) = (Arc::clone(&self.keys.store), request.step);
        let table = store.table.load_full();
        let key = super::store::by_secret(&table, &request.secret);
        let key = key.filter(|key| step.accepts(key)).cloned();
        let key = key.ok_or_else(|| step.refusal())?;
        let who = store.bearer(&table, &key).ok_or_else(|| step.refusal())?;
        check_zone(&who, &request.zone)?;
        if matches!(step, LoginStep::WithKey | LoginStep::WithLink) {
            self.keys.admit(&who)?;
        }
        run_to_completion(async move { perform(&store, step, &key, who).await }).await
    }
}

fn check_zone(who: &Principal, zone: &str) -> Result<()> {
    let is_root_administrator = who.zone == ROOT_ZONE && who.rights == Rights::Admin;
    if zone == ROOT_ZONE || who.zone == zone || is_root_administrator {
        return Ok(());
    }
    Err(Error::denied(
        "the key belongs to another zone; sign in at /console/, or use a key of this zone",
    )
    .with("zone", zone))
}

async fn perform(
    store: &KeyStore,
    step: LoginStep,
    key: &Stored,
    who: Principal,
) -> Result<LoginSecret> {
    // The commits are made as the API key, because they may end the link or login itself.
    let parent = store.find(who.key_id.as_deref().unwrap_or_default())?;
    let holder = store.bearer(&store.table.load(), &parent);
    let context = Context::new(Arc::new(holder.ok_or_else(|| step.refusal())?));
    if step == LoginStep::SignOut && !key.record.is_for_browser() {
        store.revoke(&context, &key.record.info.key_id).await?;
        return Ok(LoginSecret::default());
    }
    let changing = store.changing(&context).await?;
    // Another request may have used the link while this one waited for the lock.
    store.check_in_force(&who).map_err(|_| step.refusal())?;
    if key.record.is_for_browser() {
        store.forget(&changing, key).await?;
    }
    let (name, nanos) = match step {
        LoginStep::SignOut => return Ok(LoginSecret::default()),
        LoginStep::CreateLink => (LOGIN_LINK, LOGIN_LINK_SECONDS * 1_000_000_000),
        LoginStep::WithKey | LoginStep::WithLink => (KEY_LOGIN, SESSION_NANOS),
    };
    purge(store, &changing, &parent, name).await?;
    let new = NewKey {
        name: name.into(),
        kind: who.kind,
        id: who.id.clone(),
        zone: who.zone,
        rights: who.rights,
        prefix: who.prefix,
        expires: Some(store.parts.clock.now().plus_nanos(nanos)),
    };
    let secret = store.make(&changing, new, who.key_id).await?.secret;
    Ok(LoginSecret {
        user: who.id,
        secret,
    })
}

/// Deletes a holder's logins or links that have ended, and the oldest if there is no room for
/// another. The holder's delegated keys share a separate limit, so an agent cannot sign its user out.
async fn purge(
    store: &KeyStore,
    changing: &ChangeLock<'_>,
    parent: &Stored,
    name: &str,
) -> Result<()> {
    let (table, now) = (store.table.load_full(), store.parts.clock.now());
    let issued = issued_by_holder(&table, parent, |key| key.record.is_marked(name));
    let (mut stale, mut valid): (Vec<_>, Vec<_>) = issued
        .into_iter()
        .partition(|key| ended(&table, key, now).is_some());
    valid.sort_by_key(|key| key.record.info.created);
    valid.truncate(valid.len().saturating_sub(SESSIONS_MAX - 1));
    stale.append(&mut valid);
    for key in stale {
        store.forget(changing, key).await?;
    }
    Ok(())
}
