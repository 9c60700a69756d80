//! Starts a command inside a new or an existing run, and prints the summary when it exits.

use std::ffi::OsString;
use std::time::Duration;

use nexus_client::{Kind, Result};
use nexus_run::{Ended, Reply, Request, Run, Runs, Session, Summary};
use nexus_service_api::{Entropy, SystemEntropy};
use tokio::time::Instant;

use super::{Flags, drop_run, here, on_node, show};
use crate::app::App;
use crate::exit::Exit;
use crate::io::io_error;
use crate::location::RemotePath;

/// How long a command waits for a run that is starting, ending or being kept.
const LOCK_WAIT: Duration = Duration::from_secs(30);

pub(super) async fn begin(
    app: &mut App,
    runs: &Runs,
    name: Option<String>,
    on: Option<RemotePath>,
    flags: &Flags,
    command: Vec<OsString>,
) -> Result<()> {
    let (is_named, session) = (name.is_some(), flags.session(command)?);
    let name = name.unwrap_or_else(|| match on {
        // The name becomes that of a session, which outlives the run and is shared with other machines.
        Some(_) => format!("{}-{:010x}", runs.free_name(), SystemEntropy.id() >> 88),
        None => runs.free_name(),
    });
    runs.check_free(&name)?;
    let fork = match on {
        Some(origin) => Some(on_node::fork(app, &origin, &name).await?),
        None => None,
    };
    let run = runs.begin(&name, &here()?, fork)?;
    Box::pin(run_first(app, runs, run, session, flags, is_named)).await
}

/// Runs the first command of a new run. A run without a name of the user's is dropped if it changed nothing.
pub(super) async fn run_first(
    app: &mut App,
    runs: &Runs,
    run: Run,
    session: Session,
    flags: &Flags,
    is_named: bool,
) -> Result<()> {
    let name = run.name().to_owned();
    let Ended {
        summary, took, run, ..
    } = first(app, run, runs, session).await?;
    let is_spent = summary.lines.is_empty() && !is_named && !run.holds_anything();
    drop(run);
    if is_spent {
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
    let session = flags.session(command)?;
    // Another `exec` may be creating the run at this moment.
    let ended = match (!runs.has(name)).then(|| runs.begin(name, &here()?, None)) {
        Some(Ok(run)) => {
            if !flags.quiet {
                crate::report::note(&format!("{name} is a new run"));
            }
            first(app, run, runs, session).await?
        }
        Some(Err(error)) if !runs.has(name) => return Err(error),
        _ => match take_or_join(app, runs, name, &session).await? {
            Entered::Taken(run) => start(app, *run, runs, session).await?,
            Entered::Joined(summary) => {
                return print_summary(app, flags, &summary, None, show::Advice::None);
            }
        },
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
    runs: &Runs,
    name: &str,
    flags: &Flags,
    command: Vec<OsString>,
) -> Result<()> {
    let session = flags.session(command)?;
    let run = match take_or_join(app, runs, name, &session).await? {
        Entered::Taken(run) => start(app, *run, runs, session).await?.run,
        Entered::Joined(summary) => {
            return print_summary(app, flags, &summary, None, show::Advice::None);
        }
    };
    let mut summary = run.summary()?;
    if let Some(fork) = run.fork() {
        on_node::add_changes(app, &mut summary, fork, None).await?;
    }
    print_summary(app, flags, &summary, None, show::Advice::Given)
}

enum Entered {
    /// No command is running, and the run is locked for this one.
    Taken(Box<Run>),
    /// The command has run beside another one. The summary has the changes of both in that time.
    Joined(Box<Summary>),
}

async fn take_or_join(
    app: &mut App,
    runs: &Runs,
    name: &str,
    session: &Session,
) -> Result<Entered> {
    let label = label(&session.command);
    let mark = |label: String| runs.ask(name, &Request::Mark(label));
    let deadline = Instant::now() + LOCK_WAIT;
    loop {
        match runs.take(name) {
            Err(error) if error.kind() == Kind::Conflict && Instant::now() < deadline => {}
            taken => return taken.map(|run| Entered::Taken(Box::new(run))),
        }
        if runs.is_running(name)
            && mark(format!("before {label}")).is_ok()
            && let Some(status) = tokio::task::block_in_place(|| session.join(runs, name))?
        {
            app.exit = Exit::Of(status);
            // If this was the last command, the run is ending, and its first command makes the point.
            let mut summary = match mark(label) {
                Ok(Reply::Summary(summary)) => summary,
                _ => runs.look(name)?.summary()?,
            };
            if status != 0 {
                summary.notices = runs.look(name)?.notices().to_vec();
            }
            return Ok(Entered::Joined(Box::new(summary)));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn label(command: &[OsString]) -> String {
    Vec::from_iter(command.iter().map(|word| word.to_string_lossy())).join(" ")
}

/// Runs the first command of a new run. If the command cannot be started, the run is dropped.
async fn first(app: &mut App, run: Run, runs: &Runs, session: Session) -> Result<Ended> {
    let name = run.name().to_owned();
    let ended = start(app, run, runs, session).await;
    if ended.is_err() && runs.look(&name).is_ok_and(|run| !run.was_entered()) {
        drop_run(app, runs, &name, false).await?;
    }
    ended
}

async fn start(app: &mut App, run: Run, runs: &Runs, session: Session) -> Result<Ended> {
    let ended = match run.fork().cloned() {
        Some(fork) => on_node::session(app, runs, run, &fork, session)
            .await
            .map_err(super::in_folder::name_flag)?,
        None => session.run(run)?,
    };
    app.exit = Exit::Of(ended.status);
    Ok(ended)
}

/// Handles `nexus run exec` from inside the run, where the private view is already set up.
pub(super) fn exec_inside(app: &mut App, flags: &Flags, command: &[OsString]) -> Result<()> {
    let label = label(command);
    Request::Mark(format!("before {label}")).ask_own_run()?;
    let status = std::process::Command::new(&command[0])
        .args(&command[1..])
        .status();
    let failed = |error| {
        io_error("could not start the command", &error).with("program", command[0].display())
    };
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
        // These say why a command failed, or what it did that cannot be dropped.
        true => {
            summary
                .notices
                .iter()
                .chain(&show::tokens_read(summary))
                .for_each(|notice| crate::report::warn(notice));
            Ok(())
        }
        false => show::ended(app, summary, took, advice),
    }
}
