//! `nexus records`: inspects, waits for and rebuilds the SQL tables that are derived from a zone.

use std::time::Duration;

use clap::{Args, Subcommand};
use nexus_api::{GetRecordsStatus, RebuildRecords, RecordsStatus, WaitForRecords, ask};
use nexus_client::{Result, Revision};

use crate::app::App;
use crate::exit::Exit;
use crate::{format, points};

#[derive(Args, Debug)]
#[command(after_help = "\
The tables that `nexus sql` queries are derived from the zone, and are updated as it changes. They
hold no data of their own, so they can be rebuilt at any time.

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
    /// Show how current the tables are; the exit status is 1 while updates to them are failing
    Status,
    /// Wait until the tables include a revision
    Wait {
        /// The revision to wait for [default: the newest]
        #[arg(value_parser = points::revision)]
        revision: Option<Revision>,
        /// The maximum time to wait
        #[arg(long, value_name = "TIME", value_parser = points::length, default_value = "1m")]
        timeout: Duration,
    },
    /// Rebuild the tables from the zone, in the background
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
