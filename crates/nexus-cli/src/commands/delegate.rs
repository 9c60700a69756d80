//! `nexus delegate`: creates a temporary key that gives an agent some of the caller's rights.

use clap::Args;
use nexus_api::{Delegate as AskDelegate, ListDelegations, ask};
use nexus_client::{Client, Error, Result, Rights};

use super::keys::{PROPOSE, line_among, proposing_keys, show_secret};
use crate::app::App;
use crate::location::RemotePath;

#[derive(Args, Debug)]
#[command(after_help = "\
This command prints an API key for the agent. The key is limited to the path and the duration, and
never allows more than you are allowed at the time of each request. The agent can delegate a subset
of its rights in turn. If your key expires or is revoked, or you lose a role, every key that was
delegated from yours loses that access too.

Examples:
  key=$(nexus delegate agent:fixer write /project --for 2h)
  nexus delegate --list
  nexus keys revoke \"$key\"
  nexus undo --delegation \"$key\"")]
pub struct Delegate {
    /// A name for the agent
    #[arg(required_unless_present = "list", conflicts_with = "list")]
    agent: Option<String>,
    /// The access to grant; with propose, the agent's changes wait until a person accepts them
    #[arg(required_unless_present = "list", value_parser = ["read", PROPOSE, "write"])]
    action: Option<String>,
    /// The file or directory that the agent may access
    #[arg(required_unless_present = "list")]
    path: Option<RemotePath>,
    /// When the key expires: a duration or a time
    #[arg(
        long = "for",
        visible_alias = "until",
        value_name = "WHEN",
        default_value = "1h"
    )]
    until: String,
    /// List your delegations, including those that your agents made in turn
    #[arg(long)]
    list: bool,
}

impl Delegate {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (Some(agent), Some(action), Some(path)) = (self.agent, self.action, self.path) else {
            let proposing = proposing_keys(&client).await?;
            for key in client.call(ListDelegations::default()).await?.keys {
                app.out
                    .show_value(&key, |style| line_among(&proposing, &key, style))?;
            }
            return Ok(());
        };
        let rights = if action == "write" {
            Rights::ReadWrite
        } else {
            Rights::ReadOnly
        };
        let propose = action == PROPOSE;
        let until = app.moment(&self.until).await?;
        let made = client
            .call(ask!(AskDelegate {
                agent,
                rights,
                propose,
                path: path.to_string(),
                until
            }))
            .await?;
        show_secret(app, &made)
    }
}

/// Returns the actor name that the log records for a delegated key. The name is unique to the key.
pub(super) async fn actor_of(client: &Client, key_id: &str) -> Result<String> {
    let mut keys = client
        .call(ListDelegations::default())
        .await?
        .keys
        .into_iter();
    let key = keys.find(|key| key.key_id == key_id).ok_or_else(|| {
        Error::not_found(
            "you have made no such delegation; `nexus delegate --list` shows the ids of \
             your delegations",
        )
    })?;
    if key.name.starts_with(nexus_api::S3_CREDENTIAL_NAME) {
        return Err(Error::invalid(
            "an S3 credential acts as its key; undo its changes with --session",
        ));
    }
    Ok(format!("{}:{}", key.kind.as_str(), key.id))
}
