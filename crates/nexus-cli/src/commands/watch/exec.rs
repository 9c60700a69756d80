//! `nexus watch --exec`: runs a shell command for each batch of changes.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use clap::Args;
use futures::StreamExt;
use futures::stream::BoxStream;
use nexus_client::{Client, Durability, Error, Record, Result};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep_until};

use super::batch::{Batch, ChangeQueue};
use crate::app::App;
use crate::exit::Exit;
use crate::io::io_error;
use crate::os::{self, SignalKind, Signals};
use crate::report::warn;
use crate::{format, points};

/// A batch is started after at most this many extra debounce intervals, so that continuous changes
/// cannot delay it for ever.
const SILENCES_MAX: u32 = 10;

#[derive(Args, Debug)]
pub(super) struct Exec {
    /// Run this command with sh for each batch of changes, one batch at a time; "$@" holds the
    /// changed paths
    #[arg(long, value_name = "COMMAND")]
    #[cfg_attr(
        windows,
        arg(
            help = "Run this command with cmd for each batch of changes, one batch at a time; it reads the changes from standard input"
        )
    )]
    exec: Option<String>,
    /// How long there must be no changes before --exec runs its command
    #[arg(long, value_name = "TIME", default_value = "100ms", value_parser = points::length)]
    debounce: Duration,
}

/// The source of the changes, and the conditions that end the watch.
pub(super) struct Source<'a> {
    pub(super) client: &'a Client,
    pub(super) records: BoxStream<'static, Result<Record>>,
    pub(super) zone: &'a str,
    /// The cursor to advance past the changes that the command has handled.
    pub(super) cursor: Option<&'a str>,
    /// The maximum number of times to run the command.
    pub(super) most: Option<u64>,
    pub(super) until: Option<Instant>,
}

/// The reason why the watch ends.
enum StopReason {
    TimeIsUp,
    Signalled(SignalKind),
    Feed(Option<Error>),
}

impl Exec {
    pub(super) fn command(&self) -> Option<&str> {
        self.exec.as_deref()
    }

    /// Runs the command once per batch. Changes that arrive while it runs form the next batch.
    pub(super) async fn run(&self, app: &mut App, command: &str, source: Source<'_>) -> Result<()> {
        if cfg!(windows) && command.contains("$@") {
            return Err(Error::unsupported(
                "on Windows the command runs with cmd, which has no \"$@\"; read the changes \
                 from standard input",
            ));
        }
        let mut watch = Watcher {
            source,
            gathered: ChangeQueue::default(),
            over: None,
            signals: Signals::new()?,
        };
        let mut runs = 0;
        while watch.source.most.is_none_or(|most| runs < most) {
            if let Some(over) = watch.gather(self.debounce).await {
                return over.finish(app, watch.source.most.is_some());
            }
            let batch = watch.gathered.take();
            let status = watch.execute(command, &batch).await?;
            runs += 1;
            app.exit = status.into();
            if !matches!(watch.over, Some(StopReason::Signalled(_))) {
                show(app, &batch, status)?;
            }
            if !watch.handled(&batch, status).await? {
                return Ok(());
            }
        }
        Ok(())
    }
}

impl StopReason {
    fn finish(self, app: &mut App, in_vain: bool) -> Result<()> {
        match self {
            Self::TimeIsUp if in_vain => app.exit = Exit::Failure,
            Self::TimeIsUp | Self::Feed(None) => {}
            Self::Signalled(kind) => app.exit = os::status_after(kind).into(),
            Self::Feed(Some(error)) => return Err(error),
        }
        Ok(())
    }
}

struct Watcher<'a> {
    source: Source<'a>,
    gathered: ChangeQueue,
    /// The reason to stop, if one arose while changes were still queued.
    over: Option<StopReason>,
    signals: Signals,
}

impl Watcher<'_> {
    /// Waits for changes, and then until none has arrived for `silence`. Returns `None` when a
    /// batch is ready, and otherwise the reason to stop.
    async fn gather(&mut self, silence: Duration) -> Option<StopReason> {
        let mut latest = None;
        loop {
            let quiet = Instant::now() + silence;
            let ready = match self.gathered.is_empty() {
                true => None,
                false => Some(quiet.min(*latest.get_or_insert(quiet + silence * SILENCES_MAX))),
            };
            match &self.over {
                // Changes that have already arrived are still passed to the command.
                Some(StopReason::Feed(_) | StopReason::TimeIsUp) if ready.is_some() => return None,
                Some(_) => return self.over.take(),
                None if self.gathered.is_full() => return None,
                None => {}
            }
            tokio::select! {
                record = self.source.records.next() => self.add(record),
                () = at(ready) => return None,
                signal = self.signals.received() => self.over = Some(StopReason::Signalled(signal)),
                () = at(self.source.until) => self.over = Some(StopReason::TimeIsUp),
            }
        }
    }

    fn add(&mut self, record: Option<Result<Record>>) {
        match record {
            Some(Ok(record)) => self.gathered.add(&record, self.source.zone),
            Some(Err(error)) => self.over = Some(StopReason::Feed(Some(error))),
            None => self.over = Some(StopReason::Feed(None)),
        }
    }

    /// Runs the command until it exits. Meanwhile, forwards signals to it and queues new changes.
    async fn execute(&mut self, command: &str, batch: &Batch) -> Result<ExitStatus> {
        let mut child = start(command, batch)?;
        let group = child.id();
        let mut input = child.stdin.take();
        let mut told = 0;
        loop {
            let more = &batch.events.as_bytes()[told..];
            if more.is_empty() {
                input = None;
            }
            tokio::select! {
                status = child.wait() => {
                    return status.map_err(|error| io_error("could not wait for the command to exit", &error));
                }
                written = write(&mut input, more) => match written {
                    Ok(written) => told += written,
                    // The command is not required to read its standard input.
                    Err(_) => input = None,
                },
                record = self.source.records.next(),
                    if self.over.is_none() && !self.gathered.is_full() => self.add(record),
                signal = self.signals.received() => {
                    os::pass_on(group, signal);
                    self.over = Some(StopReason::Signalled(signal));
                }
            }
        }
    }

    /// Advances the cursor, if there is one, past a batch that succeeded. Returns whether the watch
    /// continues.
    async fn handled(&self, batch: &Batch, status: ExitStatus) -> Result<bool> {
        let Some(cursor) = self.source.cursor else {
            return Ok(true);
        };
        if !status.success() {
            // The cursor stays where it is, so the next watch receives the same changes.
            return Ok(false);
        }
        let acknowledged = self
            .source
            .client
            .acknowledge(cursor, batch.until, Durability::Relaxed);
        acknowledged.await.map(|_| true)
    }
}

fn start(command: &str, batch: &Batch) -> Result<Child> {
    let started = Command::from(os::shell(command, &batch.paths))
        .env("NEXUS_REVISION", batch.until.revision.to_string())
        .stdin(Stdio::piped())
        .spawn();
    started
        .map_err(|error| io_error("could not start the command", &error).with("command", command))
}

/// Writes to the command's standard input. Never completes if the input has been closed.
async fn write(
    input: &mut Option<tokio::process::ChildStdin>,
    bytes: &[u8],
) -> std::io::Result<usize> {
    match input {
        Some(input) => input.write(bytes).await,
        None => std::future::pending().await,
    }
}

/// Sleeps until `time`. Never completes if `time` is `None`.
pub(super) async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Reports the command's exit status: always with `--json`, and otherwise only if it failed.
fn show(app: &mut App, batch: &Batch, status: ExitStatus) -> Result<()> {
    if app.out.is_json() {
        let run = || {
            json!({
                "paths": batch.paths,
                "revision": batch.until.revision.0,
                "status": status.code(),
                "signal": os::signal_of(status),
            })
        };
        app.out.show(run, |_| String::new())?;
        return app.out.flush();
    }
    if !status.success() {
        let paths = format::count(batch.paths.len() as u64, "changed path");
        warn(&format!("the command ended with {status}, after {paths}"));
    }
    Ok(())
}
