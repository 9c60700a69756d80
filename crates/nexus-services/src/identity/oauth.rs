//! OAuth grants. A grant is a delegated key whose own secret is discarded, so that it can be used only
//! through its tokens.

use std::sync::Arc;

use nexus_api::Delegate;
use nexus_api::path::is_within;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, KeyService, NewKey, Principal, Rights};

use super::oauth_tokens::{Grant, Secrets, hash, is_hash_of, join, split};
use super::record::Record;
use super::roster::is_of_user;
use super::secret::random_text;
use super::sessions::{ACCOUNT_KEY, is_account_key, is_session};
use super::store::{ChangeLock, KeyStore, Stored, Table};
use super::{BEARER, Keys, People, delegation};
use crate::task::run_to_completion;

const CODE_NANOS: i64 = 300 * 1_000_000_000;
/// An account's key outlasts its first grant by a year, so that later grants can share it. Without an
/// expiry, it could count as the zone's last admin key.
const SPARE_NANOS: i64 = 365 * 86_400 * 1_000_000_000;

/// The OAuth grants of a zone. A change that has started runs to completion.
pub struct OAuth(pub(super) Keys);

/// What a person has allowed a client.
pub struct Consent {
    /// The access that the client gets.
    pub access: Delegate,
    /// The id of the client.
    pub client_id: String,
    /// The URI to which the code is sent.
    pub redirect_uri: String,
    /// The PKCE challenge.
    pub challenge: String,
    /// The URL path at and below which the tokens are valid.
    pub audience: String,
}

/// A client's request for tokens. An optional field is compared with the grant if it is present.
pub struct TokenRequest {
    /// The code or the refresh token.
    pub secret: String,
    /// For a code, the PKCE challenge that results from the client's verifier. `None` for a refresh
    /// token.
    pub challenge: Option<String>,
    /// The id of the client.
    pub client_id: String,
    /// The URI to which the code was sent.
    pub redirect_uri: Option<String>,
    /// The URL path for which the client wants the tokens.
    pub audience: Option<String>,
    /// The most that the client wants the tokens to allow.
    pub rights_max: Rights,
}

/// The result of a [`TokenRequest`].
pub struct Tokens {
    /// The access token.
    pub access: String,
    /// The refresh token.
    pub refresh: String,
    /// The remaining lifetime of the access token.
    pub expires_in_seconds: i64,
    /// The rights that were granted.
    pub rights: Rights,
}

impl People {
    /// Returns the zone's OAuth grants.
    #[must_use]
    pub fn oauth(&self) -> OAuth {
        OAuth(self.keys.clone())
    }
}

#[compile_once]
impl OAuth {
    /// Creates a grant, and returns its authorisation code. It fails as delegating does.
    pub async fn grant(&self, who: &Context, consent: Consent) -> Result<String> {
        let (store, who) = (Arc::clone(&self.0.store), who.clone());
        run_to_completion(async move { create(&store, &who, consent).await }).await
    }

    /// Exchanges a code or a refresh token. Returns `Unauthenticated` if it is not valid for this
    /// request, and revokes the grant if a code was used before.
    pub async fn exchange(&self, request: TokenRequest) -> Result<Tokens> {
        // A stranger's request must not wait for the change lock.
        self.0.admit(&verify(&self.0.store, &request)?.1)?;
        let store = Arc::clone(&self.0.store);
        run_to_completion(async move { exchange(&store, &request).await }).await
    }

    /// Revokes the grant of an access token or a refresh token. Any other text is ignored (RFC 7009).
    pub async fn revoke(&self, token: &str) -> Result<()> {
        let (table, now) = (
            self.0.store.table.load_full(),
            self.0.store.parts.clock.now(),
        );
        if let Some((key, grant, secret)) = find(&table, token)
            && (grant.is_refresh_token(secret) || grant.is_access_token(secret, now))
        {
            self.0
                .revoke(&Context::system(), &key.record.info.key_id)
                .await?;
        }
        Ok(())
    }

    /// Returns the principal of an access token that was sent to the URL path `path`.
    pub fn authenticate(&self, token: &str, path: &str) -> Result<Principal> {
        let (store, table) = (&self.0.store, self.0.store.table.load());
        let refusal = || {
            Error::unauthenticated(
                "the access token is invalid, expired or revoked; refresh it, or connect the \
                 assistant again",
            )
        };
        let (key, grant, _) = find(&table, token)
            .filter(|(_, grant, secret)| grant.is_access_token(secret, store.parts.clock.now()))
            .ok_or_else(refusal)?;
        if !is_within(path, &grant.audience) {
            return Err(Error::unauthenticated(
                "this access token is valid only for its MCP endpoint; use an API key here",
            )
            .with("endpoint", &grant.audience));
        }
        store.bearer(&table, key).ok_or_else(refusal)
    }

    /// Returns whether a caller's key is an OAuth grant.
    #[must_use]
    pub fn is_grant(&self, who: &Principal) -> bool {
        let table = self.0.store.table.load();
        let key = who.key_id.as_ref().and_then(|id| table.get(id));
        key.is_some_and(|key| key.record.grant.is_some())
    }
}

/// Returns the grant that a code or token names, and its secret, which is not verified.
fn find<'a>(table: &'a Table, text: &'a str) -> Option<(&'a Arc<Stored>, &'a Grant, &'a str)> {
    let (key_id, secret) = split(text)?;
    let key = table.get(key_id)?;
    Some((key, key.record.grant.as_deref()?, secret))
}

async fn create(store: &KeyStore, who: &Context, consent: Consent) -> Result<String> {
    let changing = store.changing(who).await?;
    let (now, until) = (store.parts.clock.now(), consent.access.until);
    let holder = delegator(store, &changing, &who.principal, until).await?;
    let (mut new, proposes) =
        delegation::narrower(&store.table.load(), &holder, consent.access, now)?;
    // The key expires with a code that is never used.
    new.expires = Some(until.min(now.plus_nanos(CODE_NANOS)));
    let adjust = |record: &mut Record| record.set_delegation(holder.key_id, proposes);
    let key_id = store.make_with(&changing, new, adjust).await?.info.key_id;
    let (key, code) = (store.find(&key_id)?, random_text(&*store.parts.entropy));
    let mut record = key.record.clone();
    record.grant = Some(Box::new(Grant {
        audience: consent.audience,
        until: until.0,
        client_id: hash(&consent.client_id),
        redirect_uri: hash(&consent.redirect_uri),
        challenge: hash(&consent.challenge),
        code: hash(&code),
        ..Grant::default()
    }));
    store.change(&changing, &key, record).await?;
    // If a thief has outrun the assistant, its owner connects it again, which ends the theft.
    let is_replaced = |table: &Table, old: &Stored| {
        old.record.grant.as_ref().is_some_and(|it| it.is_disputed)
            && old.record.info.name == key.record.info.name
            && delegation::is_from(table, old, &who.principal)
    };
    store.revoke_all(&changing, 0, is_replaced).await?;
    Ok(join(&key_id, &code, &store.parts.zone))
}

/// Returns the caller with the key from which a grant is delegated. A grant outlives the login, so
/// this is the API key that the browser signed in with, or else a key that stands for the account.
async fn delegator(
    store: &KeyStore,
    changing: &ChangeLock<'_>,
    who: &Principal,
    until: Timestamp,
) -> Result<Principal> {
    let table = store.table.load_full();
    let own = who.key_id.as_ref().and_then(|id| table.get(id));
    let has_account = store
        .roster
        .as_ref()
        .is_some_and(|it| it.users.get(&who.id).is_some());
    let is_login = own
        .map(|key| &key.record.info)
        .is_some_and(|key| is_session(key) && is_of_user(key, &who.id));
    if !is_login || !has_account {
        return Ok(who.clone());
    }
    let existing = table.values().map(|key| &key.record.info).find(|key| {
        is_account_key(key)
            && is_of_user(key, &who.id)
            && key.rights == who.rights
            && key.revoked.is_none()
            && key.expires >= Some(until)
    });
    let key_id = if let Some(key) = existing {
        key.key_id.clone()
    } else {
        let new = NewKey {
            name: ACCOUNT_KEY.into(),
            kind: who.kind,
            id: who.id.clone(),
            zone: who.zone.clone(),
            rights: who.rights,
            prefix: None,
            expires: Some(until.plus_nanos(SPARE_NANOS)),
        };
        store.make(changing, new, None).await?.info.key_id
    };
    Ok(Principal {
        key_id: Some(key_id),
        ..who.clone()
    })
}

/// Returns the rights that a grant has as its client sees them. A client that proposes writes as usual.
const fn scope_of(grant: &Record) -> Rights {
    match grant.proposes {
        true => Rights::ReadWrite,
        false => grant.info.rights,
    }
}

fn invalid_grant() -> Error {
    Error::unauthenticated(
        "the code or refresh token is invalid, expired or revoked; connect the assistant again",
    )
}

/// Checks everything about a request except whether its secret was used before.
fn verify(store: &KeyStore, request: &TokenRequest) -> Result<(Arc<Stored>, Principal)> {
    let table = store.table.load();
    let (key, grant, _) = find(&table, &request.secret)
        .filter(|(_, grant, secret)| match request.challenge {
            Some(_) => is_hash_of(&grant.code, secret),
            None => grant.is_refresh_token(secret),
        })
        .ok_or_else(invalid_grant)?;
    let who = store.bearer(&table, key).ok_or_else(invalid_grant)?;
    let fits = |hash: &[u8], sent: Option<&str>| sent.is_none_or(|sent| is_hash_of(hash, sent));
    let checks = [
        (
            "client_id",
            is_hash_of(&grant.client_id, &request.client_id),
        ),
        (
            "code_verifier",
            fits(&grant.challenge, request.challenge.as_deref()),
        ),
        (
            "redirect_uri",
            fits(&grant.redirect_uri, request.redirect_uri.as_deref()),
        ),
        (
            "resource",
            request
                .audience
                .as_ref()
                .is_none_or(|it| is_within(it, &grant.audience)),
        ),
        ("scope", scope_of(&key.record) <= request.rights_max),
    ];
    match checks.into_iter().find(|(_, fits)| !fits) {
        None => Ok((Arc::clone(key), who)),
        Some((name, _)) => Err(Error::unauthenticated(format!(
            "`{name}` does not match the authorisation request; correct it, or connect again"
        ))
        .with("parameter", name)),
    }
}

async fn exchange(store: &KeyStore, request: &TokenRequest) -> Result<Tokens> {
    // The commit is not the agent's, so that its history shows only its work.
    let system = Context::system();
    let changing = store.changing(&system).await?;
    let (key, who) = verify(store, request)?;
    let (mut record, now) = (key.record.clone(), store.parts.clock.now());
    let (_, secret) = split(&request.secret).ok_or_else(invalid_grant)?;
    let grant = record.grant.as_deref_mut().ok_or_else(invalid_grant)?;
    let random = || random_text(&*store.parts.entropy);
    let tokens = |secrets: Secrets| Tokens {
        access: join(&key.record.info.key_id, &secrets.access, &store.parts.zone),
        refresh: join(&key.record.info.key_id, &secrets.refresh, &store.parts.zone),
        expires_in_seconds: (secrets.expires.0 - now.0) / 1_000_000_000,
        rights: scope_of(&key.record),
    };
    let secrets = if grant.exchanges.is_empty() {
        record.info.expires = Some(Timestamp(grant.until));
        Ok(grant.rotate(&format!("{}-{}", random(), random()), random(), now))
    } else if request.challenge.is_some() {
        record.info.revoked = Some(now);
        Err(
            "the code was used before and may have been stolen, so the grant is now revoked; \
             connect the assistant again",
        )
    } else if is_hash_of(&grant.refresh, secret) {
        Ok(grant.rotate(secret, random(), now))
    } else {
        let secrets = grant.catch_up(secret, random(), now);
        grant.is_disputed |= secrets.is_none();
        secrets.ok_or(
            "the refresh token is outdated, because another window of the assistant or a thief has \
             newer tokens; restart this window, or connect it again to revoke those tokens",
        )
    };
    if record.grant != key.record.grant || record.info.revoked.is_some() {
        store.change(&changing, &key, record).await?;
    }
    secrets
        .map(tokens)
        .map_err(|why| Error::unauthenticated(why).with(BEARER, who.actor()))
}
