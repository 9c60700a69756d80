//! `records`.

use std::time::Duration;

use clap::{Args, Subcommand};
use nexus_api::{GetRecordsStatus, RebuildRecords, RecordsStatus, WaitForRecords, ask};
use nexus_client::{Result, Revision};

use crate::app::App;
use crate::exit::Exit;
use crate::{format, points};

#[derive(Args, Debug)]
#[command(after_help = "\
The tables that `nexus sql` asks are made from the zone, and follow it. Losing them loses nothing.

Examples:
  nexus records status
  nexus records wait && psql -c 'select count(*) from files'
  nexus records rebuild && nexus records wait --timeout 10m")]
pub struct Records {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show how far they have come; ends with status 1 while they are failing
    Status,
    /// Wait until they know of a revision
    Wait {
        /// The newest unless given
        #[arg(value_parser = points::revision)]
        revision: Option<Revision>,
        /// How long at most
        #[arg(long, value_name = "TIME", value_parser = points::length, default_value = "1m")]
        timeout: Duration,
    },
    /// Make them anew from the zone, in the background
    Rebuild,
}

impl Records {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let status = match self.action {
            None | Some(Action::Status) => {
                let status = client.call(GetRecordsStatus::default()).await?;
                if status.problem.is_some() {
                    app.exit = Exit::Failure;
                }
                status
            }
            Some(Action::Rebuild) => client.call(RebuildRecords::default()).await?,
            Some(Action::Wait { revision, timeout }) => {
                let timeout_ms = u64::try_from(timeout.as_millis()).ok();
                client
                    .call(ask!(WaitForRecords {
                        revision,
                        timeout_ms
                    }))
                    .await?
            }
        };
        app.out.show_value(&status, |_| text(&status))
    }
}

fn text(status: &RecordsStatus) -> String {
    let RecordsStatus {
        dialect,
        state,
        newest,
        lag_ms,
        ..
    } = status;
    let place = match status.revision {
        Some(revision) if revision >= *newest => format!("up to date at r{revision}"),
        Some(revision) => format!("at r{revision} of r{newest}, behind for {lag_ms} ms"),
        None => format!("not usable yet; the zone is at r{newest}"),
    };
    let problem = status
        .problem
        .as_ref()
        .map(|problem| format!("\n{}", format::printable(problem)));
    format!(
        "{dialect}: {}, {place}{}",
        state.replace('_', " "),
        problem.unwrap_or_default()
    )
}
