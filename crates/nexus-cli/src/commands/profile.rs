//! `nexus profile` and `nexus status`: save and show the node and the API key that commands use.

use clap::{Args, Subcommand};
use nexus_client::Result;
use serde_json::json;

use crate::app::App;
use crate::profile::Profile;
use crate::{json, known_nodes};

#[derive(Args, Debug)]
#[command(after_help = "\
The profile is stored in ~/.config/nexus/profile.toml, which only you can read. Options and
environment variables override it. Its key is sent only to the node that it was saved for.
`nexus status` shows the node and the key in use.

Examples:
  nexus profile save --url https://files.example.org:2026 --key-file key.txt
  nexus profile save                    Save the values of NEXUS_URL and NEXUS_API_KEY")]
pub struct ProfileCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Check the given URL and key, and save them for later commands
    #[command(alias = "set")]
    Save,
    /// Delete the saved profile; the key itself is not revoked
    #[command(alias = "rm")]
    Remove,
}

impl ProfileCommand {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        if let Action::Remove = self.action {
            let removed = Profile::remove()?;
            return app
                .out
                .show(|| json!({"removed": removed}), |_| String::new());
        }
        app.client().await?.whoami().await?;
        let profile = Profile {
            url: app.url().to_owned(),
            key: app.api_key()?,
        };
        let file = profile.save()?.display().to_string();
        app.out.show(
            || json!({"url": profile.url, "file": file}),
            |_| format!("saved {} and its key in {file}", profile.url),
        )
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  nexus status")]
pub struct Status;

impl Status {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (who, revision) = (client.whoami().await?, client.revision().await?);
        let (url, trust, key_from) = (app.url().to_owned(), app.trust().await?, app.key_source());
        let tls = known_nodes::name(&url).map(|_| known_nodes::shown(trust));
        app.out.show(
            || json!({"url": url, "tls": tls, "revision": revision.0, "identity": json::of(&who), "key_from": key_from}),
            |_| {
                let (kind, rights) = (who.kind.as_str(), who.rights.as_str());
                let below = super::keys::reach(who.prefix.as_deref(), &who.other_prefixes);
                [
                    format!("node  {url}"),
                    format!("tls   {}", tls.as_deref().unwrap_or("none")),
                    format!("zone  {}, at revision {revision}", who.zone),
                    format!("you   {kind}:{}, {rights} below {below}", who.id),
                    format!("key   from {key_from}"),
                ]
                .join("\n")
            },
        )
    }
}
