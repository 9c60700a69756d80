//! `nexus keys`: creates, lists, changes and revokes API keys.

use std::convert::Infallible;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use futures::TryStreamExt;
use nexus_api::{CreateKey, ListProposingKeys, ask};
use nexus_client::{At, Client, Error, Key, KeyUpdate, Kind, PrincipalKind, Rate, Result, Rights};

use crate::app::App;
use crate::format;
use crate::json;
use crate::location::{RemotePath, if_found};
use crate::report::note;
use crate::style::{Paint, Style};

/// How the command line names the rights of a read-only key that can propose changes.
pub(super) const PROPOSE: &str = "propose";

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus keys create ci --rights read-write --prefix /builds --prefix /cache --expires 30d
  key=$(nexus keys create coder --agent --rights read-write --prefix /project)
  NEXUS_API_KEY=$key nexus ls /project
  nexus keys update KEY_ID --rights read-only
  nexus keys limit KEY_ID --per-second 20 --burst 200
  nexus keys list
  nexus keys revoke ci")]
pub struct Keys {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a key and print it; the key cannot be shown again
    Create(Create),
    /// List all keys, without their secrets
    #[command(alias = "ls")]
    List,
    /// Change the name, rights or expiry of a key
    Update(Update),
    /// Set the rate limit of a key
    Limit(Limit),
    /// Revoke keys immediately
    #[command(alias = "remove")]
    Revoke {
        /// The keys to revoke: their ids from `nexus keys list`, their names, or the keys
        /// themselves
        #[arg(required = true, value_parser = key_id)]
        key_ids: Vec<String>,
    },
}

#[derive(Args, Debug)]
struct Create {
    /// A name for the key
    name: String,
    /// The rights of the key; with propose, its changes wait until a person accepts them
    #[arg(long, value_parser = ["read-only", PROPOSE, "read-write", "admin"])]
    rights: String,
    /// The user or agent that the key identifies [default: the key's name]
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// The key identifies an agent rather than a user
    #[arg(long)]
    agent: bool,
    /// Limit the key to this path and everything below it; may be given more than once
    #[arg(long, value_name = "PATH")]
    prefix: Vec<RemotePath>,
    /// When the key expires: a time, or a duration such as 12h or 30d
    #[arg(long, value_name = "WHEN")]
    expires: Option<String>,
}

#[derive(Args, Debug)]
#[group(id = "change", required = true, multiple = true, args = ["name", "rights", "expires", "never_expires"])]
struct Update {
    /// The key's id from `nexus keys list`, or the key itself
    #[arg(value_parser = key_id)]
    key_id: String,
    /// The new name
    #[arg(long)]
    name: Option<String>,
    /// The new rights
    #[arg(long, value_parser = rights())]
    rights: Option<Rights>,
    /// When the key expires: a time, or a duration such as 12h or 30d
    #[arg(long, value_name = "WHEN")]
    expires: Option<String>,
    /// Remove the key's expiry time
    #[arg(long, conflicts_with = "expires")]
    never_expires: bool,
}

#[derive(Args, Debug)]
struct Limit {
    /// The key's id from `nexus keys list`, or the key itself
    #[arg(value_parser = key_id)]
    key_id: String,
    /// The average number of requests allowed per second
    #[arg(long, value_name = "N", required_unless_present = "usual")]
    per_second: Option<u32>,
    /// The number of requests allowed in a burst [default: twice --per-second]
    #[arg(long, value_name = "N", requires = "per_second")]
    burst: Option<u32>,
    /// Use the node's default rate limit
    #[arg(long, conflicts_with = "per_second")]
    usual: bool,
}

impl Keys {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        match self.action {
            Action::Create(create) => create.run(app).await,
            Action::Update(update) => update.run(app).await,
            Action::Limit(limit) => limit.run(app).await,
            Action::List => {
                let proposing = proposing_keys(&client).await?;
                let line = |key: &Key, style| line_among(&proposing, key, style);
                app.out.show_stream(client.keys(), line).await
            }
            Action::Revoke { key_ids } => {
                for key_id in key_ids {
                    let key = revoke(&client, &key_id).await?;
                    app.out.show_value(&key, |style| line(&key, style))?;
                }
                Ok(())
            }
        }
    }
}

impl Create {
    async fn run(self, app: &mut App) -> Result<()> {
        let expires = app.optional_moment(self.expires.as_deref()).await?;
        let prefixes: Vec<_> = self.prefix.iter().map(ToString::to_string).collect();
        let propose = self.rights == PROPOSE;
        let create = ask!(CreateKey {
            id: self.id.unwrap_or_else(|| self.name.clone()),
            name: self.name,
            kind: if self.agent {
                PrincipalKind::Agent
            } else {
                PrincipalKind::User
            },
            rights: if propose {
                Rights::ReadOnly
            } else {
                self.rights.parse::<Rights>()?
            },
            propose,
            prefix: prefixes.first().cloned(),
            other_prefixes: prefixes.iter().skip(1).cloned().collect(),
            expires,
        });
        let client = app.client().await?;
        let made = client.call(create).await?;
        show_secret(app, &made)?;
        if made.key.prefix.is_some() && made.key.other_prefixes.len() + 1 < prefixes.len() {
            note(
                "this node is too old to support several prefixes, so the key is limited to \
                 the first prefix",
            );
        }
        for prefix in prefixes {
            if !app.out.is_json() && if_found(client.lstat(&prefix, At::latest()).await)?.is_none()
            {
                note(&format!(
                    "{prefix} does not exist yet, and the key cannot create its parent \
                     directories; create it with `nexus mkdir -p {}`",
                    format::shell_word(&prefix)
                ));
            }
        }
        Ok(())
    }
}

impl Update {
    async fn run(self, app: &mut App) -> Result<()> {
        let expires = match self.expires {
            Some(when) => Some(Some(app.moment(&when).await?)),
            None => self.never_expires.then_some(None),
        };
        let update = KeyUpdate {
            name: self.name,
            rights: self.rights,
            expires,
        };
        let key = app.client().await?.update_key(&self.key_id, update).await?;
        app.out.show_value(&key, |style| line(&key, style))
    }
}

impl Limit {
    async fn run(self, app: &mut App) -> Result<()> {
        let rate = self.per_second.map(|per_second| Rate {
            per_second,
            burst: self.burst.unwrap_or(per_second.saturating_mul(2)),
        });
        let key = app.client().await?.limit_key(&self.key_id, rate).await?;
        app.out.show_value(&key, |style| line(&key, style))
    }
}

/// Returns the ids of the proposing keys that the caller may know of. An earlier release has none.
pub(super) async fn proposing_keys(client: &Client) -> Result<Vec<String>> {
    match client.call(ListProposingKeys::default()).await {
        Err(error) if error.kind() == Kind::Unsupported => Ok(Vec::new()),
        listed => Ok(listed?.key_ids),
    }
}

/// Revokes the key with this id or, if there is none, the only unrevoked key with this name.
async fn revoke(client: &Client, id_or_name: &str) -> Result<Key> {
    let unknown = match client.revoke_key(id_or_name).await {
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::InvalidArgument) => error,
        revoked => return revoked,
    };
    let Ok(mut keys) = client.keys().try_collect::<Vec<_>>().await else {
        return Err(unknown);
    };
    keys.retain(|key| key.name == id_or_name && key.revoked.is_none());
    let ids: Vec<_> = keys.iter().map(|key| &*key.key_id).collect();
    match ids[..] {
        [] => Err(unknown),
        [id] => client.revoke_key(id).await,
        _ => Err(
            Error::invalid("several keys have this name; give the key's id instead")
                .with("name", id_or_name)
                .with("ids", ids.join(", ")),
        ),
    }
}

pub(super) fn show_secret(app: &mut App, made: &nexus_api::NewKey) -> Result<()> {
    app.out.show(
        || {
            let mut value = json::of(&made.key);
            value["secret"] = made.secret.clone().into();
            value
        },
        |style| style.paint(Paint::Strong, &made.secret),
    )?;
    app.out.flush()?;
    if app.out.is_json() {
        return Ok(());
    }
    // The advice goes to standard error, so that standard output contains only the key.
    let id = match &*made.key.zone {
        nexus_api::ROOT_ZONE => made.key.key_id.clone(),
        zone => format!("{} --zone {zone}", made.key.key_id),
    };
    let end = made
        .key
        .expires
        .map(|end| format!(" before {}", app.out.style().time(end)))
        .unwrap_or_default();
    note(&format!(
        "store this key now, because it cannot be shown again; use `nexus keys revoke \
         {id}` to revoke it{end}"
    ));
    Ok(())
}

/// Returns the id of a key, given either the id or the whole key, which has the form
/// `sk-ID-SECRET`.
pub(super) fn key_id(text: &str) -> Result<String, Infallible> {
    let id = text
        .strip_prefix("sk-")
        .and_then(|key| key.split('-').next());
    Ok(id.unwrap_or(text).to_owned())
}

fn rights() -> impl TypedValueParser<Value = Rights> {
    const ALL: [Rights; 3] = [Rights::ReadOnly, Rights::ReadWrite, Rights::Admin];
    PossibleValuesParser::new(ALL.map(Rights::as_str)).map(|name| {
        let rights = ALL.into_iter().find(|rights| rights.as_str() == name);
        rights.expect("the parser allows these names only")
    })
}

/// Formats the path prefixes that a key is limited to.
pub(super) fn reach(prefix: Option<&str>, others: &[String]) -> String {
    let mut all = vec![prefix.unwrap_or("/")];
    all.extend(others.iter().map(String::as_str));
    format::printable(&all.join(", "))
}

pub(super) fn line(key: &Key, style: Style) -> String {
    line_among(&[], key, style)
}

/// Describes a key that may be one of the `proposing` ones.
pub(super) fn line_among(proposing: &[String], key: &Key, style: Style) -> String {
    let rights = match proposing.contains(&key.key_id) {
        true => PROPOSE,
        false => key.rights.as_str(),
    };
    let principal = format!("{}:{}", key.kind.as_str(), key.id);
    let mut line = format!(
        "{}  {:<16} {principal:<20} {:<10} {}",
        key.key_id,
        format::printable(&key.name),
        rights,
        reach(key.prefix.as_deref(), &key.other_prefixes),
    );
    if let Some(by) = &key.delegated_by {
        line += &format!("  from {by}");
    }
    if let Some(rate) = key.rate {
        line += &format!("  {}/s, {} at once", rate.per_second, rate.burst);
    }
    if let Some(expires) = key.expires {
        line += &format!("  expires {}", style.time(expires));
    }
    if let Some(revoked) = key.revoked {
        line += &format!("  revoked {}", style.time(revoked));
        return style.paint(Paint::Faint, &line);
    }
    line
}
