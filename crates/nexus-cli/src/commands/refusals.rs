//! `nexus refusals`: lists the requests that the node denied.

use clap::Args;
use nexus_api::{ListRefusals, ask};
use nexus_client::Result;

use crate::app::App;

#[derive(Args, Debug)]
#[command(after_help = "\
This command is for administrators. The newest request is shown first.

Example:
  nexus refusals --actor agent:fixer")]
pub struct Refusals {
    /// Only requests of this user or agent
    #[arg(long, value_name = "NAME")]
    actor: Option<String>,
    /// Show at most this many requests
    #[arg(short = 'n', long, default_value_t = 100)]
    limit: usize,
}

impl Refusals {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let asked = ask!(ListRefusals {
            actor: self.actor,
            limit: Some(self.limit)
        });
        let refusals = app.client().await?.call(asked).await?;
        app.out.show_each(&refusals, |one, style| {
            let actor = one.actor.as_deref().unwrap_or("an anonymous caller");
            format!(
                "{}  {actor}  {}  {}",
                style.time(one.time),
                one.operation,
                one.reason
            )
        })
    }
}
