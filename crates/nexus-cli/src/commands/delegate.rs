//! `delegate`.

use clap::Args;
use nexus_api::{Delegate as AskDelegate, ListDelegations, ask};
use nexus_client::{Client, Error, Result, Rights};

use super::keys::{line, show_secret};
use crate::app::App;
use crate::location::RemotePath;

#[derive(Args, Debug)]
#[command(after_help = "\
Prints a key for the agent. With it the agent may do what you may at that moment, below the path and for
the time. It may pass on less. When your key ends or you lose a role, so do all who got it from you.

Examples:
  key=$(nexus delegate agent:fixer write /project --for 2h)
  nexus delegate --list
  nexus keys revoke \"$key\"
  nexus undo --delegation \"$key\"")]
pub struct Delegate {
    /// What to call the agent
    #[arg(required_unless_present = "list", conflicts_with = "list")]
    agent: Option<String>,
    /// What it may do
    #[arg(required_unless_present = "list", value_parser = ["read", "write"])]
    action: Option<String>,
    /// Where
    #[arg(required_unless_present = "list")]
    path: Option<RemotePath>,
    /// For how long, or until when
    #[arg(
        long = "for",
        visible_alias = "until",
        value_name = "WHEN",
        default_value = "1h"
    )]
    until: String,
    /// List what you have delegated, and what was passed on of it
    #[arg(long)]
    list: bool,
}

impl Delegate {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (Some(agent), Some(action), Some(path)) = (self.agent, self.action, self.path) else {
            for key in client.call(ListDelegations::default()).await?.keys {
                app.out.show_value(&key, |style| line(&key, style))?;
            }
            return Ok(());
        };
        let rights = if action == "write" {
            Rights::ReadWrite
        } else {
            Rights::ReadOnly
        };
        let until = app.moment(&self.until).await?;
        let made = client
            .call(ask!(AskDelegate {
                agent,
                rights,
                path: path.to_string(),
                until
            }))
            .await?;
        show_secret(app, &made)
    }
}

/// Who the bearer of a delegated key is in the log; nobody else is called so.
pub(super) async fn actor_of(client: &Client, key_id: &str) -> Result<String> {
    let mut keys = client
        .call(ListDelegations::default())
        .await?
        .keys
        .into_iter();
    let key = keys.find(|key| key.key_id == key_id).ok_or_else(|| {
        Error::not_found(
            "you have made no such delegation; `nexus delegate --list` tells their ids",
        )
    })?;
    Ok(format!("{}:{}", key.kind.as_str(), key.id))
}
