//! Starts a command inside a new or an existing run, and prints the summary when it exits.

use std::ffi::OsString;
use std::time::Duration;

use nexus_client::Result;
use nexus_run::{Ended, Reply, Request, Run, Runs, Session, Summary};

use super::{Flags, drop_run, here, on_node, show};
use crate::app::App;
use crate::exit::Exit;
use crate::io::io_error;
use crate::location::RemotePath;

pub(super) async fn begin(
    app: &mut App,
    runs: &Runs,
    name: Option<String>,
    on: Option<RemotePath>,
    flags: &Flags,
    command: Vec<OsString>,
) -> Result<()> {
    let is_named = name.is_some();
    let name = name.unwrap_or_else(|| runs.free_name());
    runs.check_free(&name)?;
    let fork = match on {
        Some(origin) => Some(on_node::fork(app, &origin, &name).await?),
        None => None,
    };
    let run = runs.begin(&name, &here()?, fork)?;
    let Ended {
        summary, took, run, ..
    } = first(app, run, runs, flags, command).await?;
    drop(run);
    if summary.lines.is_empty() && !is_named {
        drop_run(app, runs, &name, false).await?;
    }
    print_summary(app, flags, &summary, Some(took), show::Advice::Given)
}

pub(super) async fn exec(
    app: &mut App,
    runs: &Runs,
    name: &str,
    flags: &Flags,
    command: Vec<OsString>,
) -> Result<()> {
    let ended = match runs.has(name) {
        true => session(app, runs.take(name)?, runs, flags, command).await?,
        false => first(app, runs.begin(name, &here()?, None)?, runs, flags, command).await?,
    };
    print_summary(
        app,
        flags,
        &ended.summary,
        Some(ended.took),
        show::Advice::None,
    )
}

pub(super) async fn resume(
    app: &mut App,
    run: Run,
    runs: &Runs,
    flags: &Flags,
    command: Vec<OsString>,
) -> Result<()> {
    let Ended { run, .. } = session(app, run, runs, flags, command).await?;
    let mut summary = run.summary()?;
    if let Some(fork) = run.fork() {
        on_node::add_changes(app, &mut summary, fork, fork.revision).await?;
    }
    print_summary(app, flags, &summary, None, show::Advice::Given)
}

/// Runs the first command of a new run. If the command cannot be started, the run is dropped.
async fn first(
    app: &mut App,
    run: Run,
    runs: &Runs,
    flags: &Flags,
    command: Vec<OsString>,
) -> Result<Ended> {
    let name = run.name().to_owned();
    let ended = session(app, run, runs, flags, command).await;
    if ended.is_err() && runs.look(&name).is_ok_and(|run| !run.was_entered()) {
        drop_run(app, runs, &name, false).await?;
    }
    ended
}

async fn session(
    app: &mut App,
    run: Run,
    runs: &Runs,
    flags: &Flags,
    command: Vec<OsString>,
) -> Result<Ended> {
    let session = Session {
        command,
        rules: flags.rules(),
        patience: flags.ask_timeout,
        passage: None,
    };
    let ended = match run.fork().cloned() {
        Some(fork) => on_node::session(app, runs, run, &fork, session).await?,
        None => session.run(run)?,
    };
    app.exit = Exit::Of(ended.status);
    Ok(ended)
}

/// Handles `nexus run exec` from inside the run, where the private view is already set up.
pub(super) fn exec_inside(app: &mut App, flags: &Flags, command: &[OsString]) -> Result<()> {
    let words: Vec<_> = command.iter().map(|word| word.to_string_lossy()).collect();
    let label = words.join(" ");
    Request::Mark(format!("before {label}")).ask_own_run()?;
    let status = std::process::Command::new(&command[0])
        .args(&command[1..])
        .status();
    let failed = |error| io_error("could not start the command", &error).with("program", &words[0]);
    app.exit = status.map_err(failed)?.into();
    match Request::Mark(label).ask_own_run()? {
        Reply::Summary(summary) => print_summary(app, flags, &summary, None, show::Advice::None),
        other => show::reply(app, &other),
    }
}

fn print_summary(
    app: &mut App,
    flags: &Flags,
    summary: &Summary,
    took: Option<Duration>,
    advice: show::Advice,
) -> Result<()> {
    match flags.quiet {
        true => Ok(()),
        false => show::ended(app, summary, took, advice),
    }
}
