//! `nexus watch`: prints changes from the change feed as they happen.

use std::pin::pin;
use std::time::Duration;

use clap::Args;
use futures::StreamExt;
use nexus_client::{
    ChangeKind, Client, Durability, FeedPosition, Kind, Record, Result, Revision, WatchQuery,
    WatchStart,
};
use tokio::time::Instant;

use super::log;
use crate::app::App;
use crate::exit::Exit;
use crate::patterns::{self, cannot_match};
use crate::report::note;
use crate::{json, points};

mod batch;
mod exec;
mod mounts;
mod resuming;

use exec::{Exec, Source};

#[derive(Args, Debug)]
#[command(after_help = "\
With --json, each change is printed as one event on its own line. If the node becomes unavailable,
the watch tries to reconnect for 30 seconds. To resume after an interruption without missing a
change, pass the last revision that you saw to --after, or use --cursor, whose position the node
stores. With --wait or --exit-after, the exit status is 1 if --timeout expires first.

--exec runs its command for each batch of changes, once no change has arrived for --debounce. Only
one command runs at a time, and changes that arrive meanwhile form the next batch. The command
receives the changed paths as arguments (\"$@\"), the changes on standard input in the format of
--json, and the revision of the last change in NEXUS_REVISION. --wait and --exit-after then count
batches, and the watch exits with the status of the last command. With --cursor, a command that
fails ends the watch, and the next watch receives the same changes again. A signal is forwarded to
the command, and ends the watch too.

Examples:
  nexus watch                                Print all changes from now on
  nexus watch /docs --after r42              Print the changes in /docs, starting after r42
  nexus watch '/inbox/*' --kind file_write --wait --timeout 5m && process-inbox
  nexus --json watch --cursor indexer | while read -r event; do ...; done
  nexus watch /company --mounts              Follow every zone that is mounted in /company
  nexus watch /site --exec 'make -C work/site'
  nexus watch '/logs/*.csv' --exec 'for path; do ./load \"work$path\"; done'")]
pub struct Watch {
    /// Only changes to paths that match one of these globs, or are in a directory that one of them
    /// names [default: all paths]
    patterns: Vec<String>,
    /// Only changes of this kind; may be given more than once
    #[arg(long, value_parser = log::change_kind())]
    kind: Vec<ChangeKind>,
    /// Only changes by this principal: user:NAME or agent:NAME
    #[arg(long)]
    actor: Option<String>,
    /// Only changes of this session
    #[arg(long, value_name = "NAME")]
    session: Option<String>,
    /// Start after this revision instead of now
    #[arg(long, value_name = "REVISION", value_parser = points::revision)]
    after: Option<Revision>,
    /// Resume from this cursor, and advance it as changes are printed; it is created if it does not
    /// exist
    #[arg(long, value_name = "NAME")]
    cursor: Option<String>,
    /// Report changes only once they are durable; --cursor implies this
    #[arg(long)]
    durable: bool,
    /// Follow every zone that is mounted below the one directory given, not only subzones. With --json,
    /// each event has a `cursor` to pass to --resume
    #[arg(long, conflicts_with_all = ["kind", "actor", "session", "after", "cursor", "durable", "exec"])]
    mounts: bool,
    /// With --mounts, continue after the event that had this cursor
    #[arg(long, value_name = "CURSOR", requires = "mounts")]
    resume: Option<String>,
    /// Exit after the first commit
    #[arg(long, conflicts_with = "exit_after")]
    wait: bool,
    /// Exit after this many commits
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    exit_after: Option<u64>,
    /// Exit after this duration, such as 30s or 5m
    #[arg(long, value_name = "TIME", value_parser = points::length)]
    timeout: Option<Duration>,
    #[command(flatten)]
    exec: Exec,
}

impl Watch {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let most = self.exit_after.or(self.wait.then_some(1));
        if self.mounts {
            return mounts::watch(app, &client, self, most).await;
        }
        let zone = client.whoami().await?.zone;
        let mut records = resuming::watch(&client, self.query(&client).await?).await?;
        let until = self.timeout.map(|timeout| Instant::now() + timeout);
        for pattern in &self.patterns {
            if let Some(why) = cannot_match(&client, "/", &patterns::pattern(pattern)).await {
                note(&format!("nothing matches {pattern} yet: {why}"));
            }
        }
        if let Some(command) = self.exec.command() {
            let source = Source {
                client: &client,
                records,
                zone: &zone,
                cursor: self.cursor.as_deref(),
                most,
                until,
            };
            return self.exec.run(app, command, source).await;
        }
        let mut time_is_up = pin!(exec::at(until));
        let mut seen = 0;
        while most.is_none_or(|most| seen < most) {
            let record = tokio::select! {
                record = records.next() => record.transpose()?,
                () = &mut time_is_up => {
                    app.exit = if most.is_some() { Exit::Failure } else { Exit::Ok };
                    return Ok(());
                }
            };
            let Some(record) = record else { return Ok(()) };
            show(app, &record, &zone)?;
            self.acknowledge(&client, &record).await?;
            seen += 1;
        }
        Ok(())
    }

    async fn query(&self, client: &Client) -> Result<WatchQuery> {
        Ok(WatchQuery {
            patterns: self
                .patterns
                .iter()
                .map(|text| patterns::pattern(text))
                .collect(),
            kinds: self.kind.clone(),
            actor: self.actor.clone(),
            session: self.session.clone(),
            start: self.start(client).await?,
            durable: self.durable || self.cursor.is_some(),
        })
    }

    async fn start(&self, client: &Client) -> Result<WatchStart> {
        let Some(name) = &self.cursor else {
            return Ok(self.after.map_or(WatchStart::Now, WatchStart::from));
        };
        match (client.cursor(name).await, self.after) {
            (Ok(_), None) => {}
            (Ok(_), Some(after)) => drop(client.rewind_cursor(name, after.into()).await?),
            (Err(error), after) if error.kind() == Kind::NotFound => {
                client
                    .create_cursor(name, after.map(FeedPosition::from))
                    .await?;
            }
            (Err(error), _) => return Err(error),
        }
        Ok(WatchStart::Cursor(name.clone()))
    }

    async fn acknowledge(&self, client: &Client, record: &Record) -> Result<()> {
        if let Some(name) = &self.cursor {
            let until = record.revision.into();
            client.acknowledge(name, until, Durability::Relaxed).await?;
        }
        Ok(())
    }
}

/// Prints a record and flushes the output, so that the cursor can safely be advanced afterwards.
fn show(app: &mut App, record: &Record, zone: &str) -> Result<()> {
    if app.out.is_json() {
        for change in &record.changes {
            let event = || json::event(record, change, zone);
            app.out.show(event, |_| String::new())?;
        }
    } else {
        let none = || serde_json::Value::Null;
        app.out.show(none, |style| log::text(record, style))?;
    }
    app.out.flush()
}
