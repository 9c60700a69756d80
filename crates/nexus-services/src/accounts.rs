//! Connected accounts: the OAuth refresh tokens with which attached stores act for people at Google,
//! Microsoft and Dropbox.
//!
//! An account is named by its provider and by the address that the provider reports. A store's URL
//! can therefore never come to mean somebody else's drive.

use std::sync::Arc;

use nexus_api::path::shown;
use nexus_api::{AccountProvider, RevokedAccount, StoreAccount};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, HttpClient, PrincipalKind, Rights, Service};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::authorizer::administer;
use crate::identity::People;
use crate::register::{Register, Registered};
use crate::vault::{StoredSecret, Vault};

mod connecting;
mod providers;
mod tokens;

use providers::{Client, PROVIDERS, Provider};
pub use providers::{OAuthApp, provider_of_scheme};

/// The option of a store's URL that names its account.
pub const ACCOUNT_OPTION: &str = "account=";

/// The applications that the node's operator has registered at providers.
#[derive(Clone)]
pub struct OAuthApps {
    /// At most one application for each provider.
    pub apps: Vec<OAuthApp>,
    /// A client that can reach the providers.
    pub http: Arc<dyn HttpClient>,
}

/// The connected accounts of a zone. Users manage their own, and administrators everyone's.
#[derive(nexus_macros::SendSync)]
pub struct Accounts {
    records: Register<Record>,
    people: People,
    vault: Arc<Vault>,
    apps: OAuthApps,
}

#[derive(Clone, Serialize, Deserialize)]
struct Record {
    provider: String,
    email: String,
    /// The name of the user, and how often a user of that name had been deleted.
    owner: String,
    deletions: u32,
    connected: i64,
    refresh_token: StoredSecret,
    /// Whether the provider has refused the refresh token.
    expired: bool,
    /// Shared by all versions of the record, until the account is connected again.
    #[serde(skip)]
    cached: Arc<Mutex<CachedTokens>>,
}

#[derive(Default)]
struct CachedTokens {
    /// The access token, and the time from which it must be renewed.
    access: Option<(String, Timestamp)>,
    /// A rotated refresh token that could not be stored yet.
    unsaved: Option<String>,
}

impl Registered for Record {
    const SERVICE: Service = Service {
        name: "accounts",
        secret: true,
    };
    const NOUN: &'static str = "account";
}

impl Record {
    fn name(&self) -> String {
        row_name(&self.provider, &self.email)
    }
}

fn row_name(provider: &str, email: &str) -> String {
    format!("{provider}:{}", email.to_lowercase())
}

#[compile_once]
impl Accounts {
    /// Loads the accounts of a zone.
    pub async fn open(people: People, vault: Arc<Vault>, apps: OAuthApps) -> Result<Self> {
        let records = Register::open(&*people.parts().settings).await?;
        Ok(Self {
            records,
            people,
            vault,
            apps,
        })
    }

    /// Encrypts all tokens with the current master key. Call this before any token is used.
    pub async fn reseal(&self) -> Result<()> {
        for (name, record) in self.records.all().iter() {
            let mut record = Record::clone(record);
            if record.refresh_token.reseal(&self.vault, name) {
                self.records
                    .put(&Context::system(), name, || Ok(record))
                    .await?;
            }
        }
        Ok(())
    }

    /// Reports the accounts whose master key the node lacks.
    #[must_use]
    pub fn problems(&self) -> Vec<nexus_api::HealthProblem> {
        self.vault
            .problems_of(&self.records, |it| Some(&it.refresh_token))
    }

    /// Lists the accounts that the caller may see.
    pub async fn list(&self, who: &Context) -> Result<Vec<StoreAccount>> {
        let (is_admin, all) = (self.is_admin(who).await, self.records.all());
        let visible = all
            .values()
            .filter(|record| is_admin || self.owns(who, record));
        Ok(visible.map(|record| self.describe(record)).collect())
    }

    /// Renews an account's access token, even if the provider has refused that before. This must not
    /// be cancelled, or a rotated refresh token may be lost.
    pub async fn check(&self, who: &Context, provider: &str, email: &str) -> Result<StoreAccount> {
        let record = self.managed_by(who, provider, email).await?;
        self.check_owner(&record)?;
        let mut cached = record.cached.lock().await;
        self.renew(&record, &mut cached).await?;
        Ok(StoreAccount {
            expired: false,
            ..self.describe(&record)
        })
    }

    /// Deletes an account, and then asks the provider to revoke its token.
    pub async fn revoke(
        &self,
        who: &Context,
        provider: &str,
        email: &str,
    ) -> Result<RevokedAccount> {
        let record = self.managed_by(who, provider, email).await?;
        let cached = record.cached.lock().await;
        let token = self.refresh_token(&record, &cached);
        self.records.remove(who, &record.name()).await?;
        let revoked_at_provider = match (self.client(provider), token) {
            (Ok(client), Ok(token)) => client.revoke(&token).await.unwrap_or(false),
            _ => false,
        };
        Ok(RevokedAccount {
            account: self.describe(&record),
            revoked_at_provider,
        })
    }

    /// Adds the caller's own account to the URL of a store that needs an account and names none.
    pub async fn complete_url(&self, who: &Context, url: String) -> Result<String> {
        let options = url.split_once('?').map(|(_, options)| options);
        let is_named = options
            .unwrap_or_default()
            .split('&')
            .any(|it| it.starts_with(ACCOUNT_OPTION));
        let provider = url.split(':').next().and_then(provider_of_scheme);
        let (Some(provider), false) = (provider, is_named) else {
            return Ok(url);
        };
        administer(&*self.people.parts().authorizer, who).await?;
        self.client(provider)?;
        let all = self.records.all();
        let mut own = all
            .values()
            .filter(|it| it.provider == provider && self.owns(who, it));
        let separator = if options.is_some() { '&' } else { '?' };
        match (own.next(), own.next()) {
            (Some(only), None) => Ok(format!("{url}{separator}{ACCOUNT_OPTION}{}", only.email)),
            (None, _) => Err(Error::invalid(format!(
                "you have no connected account for this store; run `nexus accounts connect \
                 {provider}`, or name someone's account with ?account=EMAIL"
            ))),
            _ => Err(Error::invalid(
                "you have several accounts for this store; choose one with ?account=EMAIL",
            )),
        }
    }
}

impl Accounts {
    /// Lists the providers, including those for which the node has no application.
    #[must_use]
    pub fn providers(&self) -> Vec<AccountProvider> {
        let describe = |provider: &Provider| AccountProvider {
            name: provider.name.into(),
            title: provider.title.into(),
            scheme: provider.scheme.into(),
            scopes: provider.scopes.split(' ').map(String::from).collect(),
            configured: self.client(provider.name).is_ok(),
        };
        PROVIDERS.iter().map(describe).collect()
    }

    fn client(&self, provider: &str) -> Result<Client<'_>> {
        Client::new(provider, &self.apps.apps, &*self.apps.http)
    }

    async fn is_admin(&self, who: &Context) -> bool {
        administer(&*self.people.parts().authorizer, who)
            .await
            .is_ok()
    }

    /// Returns the caller's name and number of deletions, if the caller is a user of this zone.
    fn user<'a>(&self, who: &'a Context) -> Option<(&'a str, u32)> {
        let who = &*who.principal;
        let is_local = who.zone == self.people.parts().zone && who.guest().is_none();
        let deletions = self.people.deletions_if_active(&who.id)?;
        (is_local && who.kind == PrincipalKind::User && who.prefix.is_none())
            .then_some((who.id.as_str(), deletions))
    }

    fn writer<'a>(&self, who: &'a Context) -> Result<(&'a str, u32)> {
        let user = self
            .user(who)
            .filter(|_| who.principal.rights >= Rights::ReadWrite);
        user.ok_or_else(|| {
            Error::denied(
                "only a person can connect or change an account; sign in, or use a user's \
                 read-write key without a prefix",
            )
        })
    }

    fn owns(&self, who: &Context, record: &Record) -> bool {
        self.user(who) == Some((record.owner.as_str(), record.deletions))
    }

    fn has_active_owner(&self, record: &Record) -> bool {
        self.people.deletions_if_active(&record.owner) == Some(record.deletions)
    }

    async fn managed_by(&self, who: &Context, provider: &str, email: &str) -> Result<Arc<Record>> {
        let is_admin = self.is_admin(who).await;
        if !is_admin {
            self.writer(who)?;
        }
        let record = self.records.get(&row_name(provider, email));
        record
            .filter(|record| is_admin || self.owns(who, record))
            .ok_or_else(|| {
                Error::not_found("there is no such account; see `nexus accounts list`")
                    .with("provider", shown(provider))
                    .with("account", shown(email))
            })
    }

    fn describe(&self, record: &Record) -> StoreAccount {
        StoreAccount {
            provider: record.provider.clone(),
            email: record.email.clone(),
            owner: format!("user:{}", record.owner),
            connected: Timestamp(record.connected),
            expired: record.expired || !self.has_active_owner(record),
        }
    }
}
