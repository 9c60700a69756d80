//! `credentials`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use nexus_api::{ListCredentials, RemoveCredential, SetCredential, ask};
use nexus_client::Result;

use crate::app::App;
use crate::io::read_text;

#[derive(Args, Debug)]
#[command(after_help = "\
The node encrypts them with its `master_key`, and shows them to nobody.

Examples:
  nexus credentials set reports reports.env
  nexus mount-store 's3://bucket/reports?credentials=reports' /reports")]
pub struct Credentials {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Keep one, or replace it
    #[command(alias = "add")]
    Set {
        /// What addresses and workflows call it
        name: String,
        /// Lines with AWS_ACCESS_KEY_ID= and AWS_SECRET_ACCESS_KEY=, or AZURE_STORAGE_KEY= or
        /// AZURE_STORAGE_SAS_TOKEN=, or the key of a service account of Google, or any secret for a workflow; - is standard input
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// List them, each with the fingerprint of its master key
    #[command(alias = "ls")]
    List,
    /// Forget one
    #[command(aliases = ["rm", "delete"])]
    Remove {
        /// Which
        name: String,
    },
}

impl Credentials {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let kept = match self.action {
            Action::List => client.call(ListCredentials::default()).await?,
            Action::Set { name, file } => {
                let secret = read_text(&file).await?;
                vec![client.call(ask!(SetCredential { name, secret })).await?]
            }
            Action::Remove { name } => {
                let gone = client.call(ask!(RemoveCredential { name })).await?;
                return app
                    .out
                    .show_each(&[gone], |one, _| format!("removed {}", one.name));
            }
        };
        app.out.show_each(&kept, |one, style| {
            format!(
                "{:<16}  set {}  sealed by {}",
                one.name,
                style.time(one.changed),
                one.sealed_by
            )
        })
    }
}
