//! Parses the arguments of the `nexus-node` program and runs the selected command.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::FromArgMatches;
use nexus_backends::runtime::runtime;
use nexus_kernel::{Error, Result};
use nexus_platform::logging;
use nexus_platform::process::{Signals, raise_file_limit};
use rustix::fs::Mode;
use rustix::process::umask;

use crate::{Config, ImportConfig, MountConfig, Node, Probed, RawConfig, Registry, become_parser};
use cli::{Cli, Command, ConfigCommand, ImportZone};
pub use cli::{command_line, setting_flags};

mod cli;
mod importing;
mod repairing;
mod restoring;
mod welcome;

/// How long the process waits for other threads to finish after everything has been closed.
const THREADS_END_WITHIN: Duration = Duration::from_secs(1);

/// Runs the command that the process's arguments select.
pub fn run_program() -> ExitCode {
    run_program_with_version(env!("CARGO_PKG_VERSION"))
}

/// Works like [`run_program`], with the text that `--version` prints.
pub fn run_program_with_version(version: &'static str) -> ExitCode {
    run_program_with(version, Registry::default())
}

/// Runs the whole `nexus-node` program with these drivers. Call it from `main`, outside any runtime.
pub fn run_program_with(version: &'static str, drivers: Registry) -> ExitCode {
    if let Some(ended) = become_parser() {
        return ended;
    }
    // Make every file that a driver creates accessible only to its owner.
    umask(Mode::RWXG | Mode::RWXO);
    let matches = command_line().version(version).get_matches();
    match run(
        Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()),
        drivers,
    ) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::debug!(?error, "failed");
            // If standard error is closed too, the error cannot be reported anywhere.
            let _ = writeln!(std::io::stderr(), "nexus-node: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: Cli, drivers: Registry) -> Result<()> {
    let mut raw = RawConfig::load(cli.sources()?)?;
    raw.drivers = drivers;
    match cli.command {
        None => serve(&raw),
        Some(Command::Cluster { command }) => {
            print(&runtime()?.block_on(Node::cluster(&Config::new(&raw)?, command))?)
        }
        Some(Command::AdminKey) => make_admin_key(&raw),
        Some(Command::ImportZone(command)) => import_zone(&raw, command),
        Some(Command::Restore(command)) => {
            let config = logged(&raw)?;
            runtime()?.block_on(restoring::run(&config, command))
        }
        Some(Command::Repair(command)) => {
            let config = logged(&raw)?;
            raise_file_limit();
            runtime()?.block_on(repairing::run(&config, command))
        }
        Some(Command::CopyBlobs) => copy_blobs(&raw),
        Some(Command::Mount(command)) => mount(&raw, command.directory),
        Some(Command::Config { command }) => match command {
            ConfigCommand::Show { json: false } => print(&raw.to_toml()),
            ConfigCommand::Show { json: true } => print(&format!("{:#}\n", raw.to_json())),
            ConfigCommand::Check => check(&raw),
        },
    }
}

fn check(raw: &RawConfig) -> Result<()> {
    let probes = runtime()?.block_on(Node::probe(&Config::new(raw)?))?;
    let mut wrong = Vec::new();
    for probe in probes {
        let outcome = match probe.outcome {
            Ok(Probed::Answered(time)) => format!("answers in {:.2} ms", time.as_secs_f64() * 1e3),
            Ok(Probed::LeftAlone(why)) => format!("not opened: {why}"),
            Err(error) => {
                wrong.push(probe.setting);
                format!("FAILS: {error}")
            }
        };
        print(&format!(
            "{:<13} {}  {outcome}\n",
            probe.setting, probe.store
        ))?;
    }
    if !wrong.is_empty() {
        return Err(Error::unavailable(
            "some stores failed the check; see the lines above for the causes",
        )
        .with("stores", wrong.join(", ")));
    }
    print("the configuration is good\n")
}

fn serve(raw: &RawConfig) -> Result<()> {
    let config = Config::new(raw)?;
    // `_traces` is dropped after the runtime, when all spans have ended.
    let (spans, _traces) = Node::export_traces(&config)?.unzip();
    logging::start(&config.log, spans);
    raise_file_limit();
    let runtime = runtime()?;
    let outcome = runtime.block_on(async {
        let mut signals = Signals::new()?;
        let Some(mut node) = Node::start_in_turn(config, signals.next()).await? else {
            return Ok(());
        };
        print(&welcome::text(&node))?;
        tokio::select! {
            () = signals.next() => {}
            () = node.ended() => return Err(Error::unavailable("the node has stopped serving; see its log for the cause")),
        }
        tracing::info!("stopping; a second signal stops at once");
        tokio::select! {
            outcome = node.shutdown() => outcome,
            () = signals.next() => Err(Error::unavailable("stopped immediately by a second signal; no durable data was lost")),
        }
    });
    runtime.shutdown_timeout(THREADS_END_WITHIN);
    outcome
}

fn mount(raw: &RawConfig, directory: PathBuf) -> Result<()> {
    let config = Config::new(raw)?;
    let mount = MountConfig::new(raw, directory)?;
    logging::start(&config.log, None);
    raise_file_limit();
    let runtime = runtime()?;
    let outcome = runtime.block_on(async {
        let mut signals = Signals::new()?;
        let mut zone = Node::mount(&config, &mount).await?;
        print(&format!("mounted on {}\n", zone.directory().display()))?;
        tokio::select! {
            () = signals.next() => {}
            () = zone.ended() => {}
        }
        tracing::info!("unmounting; a second signal stops at once");
        tokio::select! {
            outcome = zone.close() => outcome,
            () = signals.next() => Err(Error::unavailable("stopped immediately by a second signal; no durable data was lost")),
        }
    });
    runtime.shutdown_timeout(THREADS_END_WITHIN);
    outcome
}

fn make_admin_key(raw: &RawConfig) -> Result<()> {
    let config = logged(raw)?;
    let key = runtime()?.block_on(Node::make_admin_key(&config))?;
    print(&welcome::admin_key(&key))
}

fn copy_blobs(raw: &RawConfig) -> Result<()> {
    let config = logged(raw)?;
    runtime()?.block_on(Node::copy_blobs(&config))?;
    print(
        "all contents have moved; remove `object_store_from` from the configuration\n\
         only the root zone is moved, so keep the old store if it has a folder `zones`\n",
    )
}

fn import_zone(raw: &RawConfig, command: ImportZone) -> Result<()> {
    let config = logged(raw)?;
    let import = ImportConfig {
        archive: command.archive,
        anew: command.anew,
    };
    let mut line = importing::Line::new(&import.archive);
    let zone = command.zone.as_deref().unwrap_or(nexus_api::ROOT_ZONE);
    let imported = Node::import_zone_as(&config, &import, zone, |bytes| line.draw(bytes));
    let imported = runtime()?.block_on(imported);
    line.end();
    print(&importing::text(&imported?, command.json))
}

/// Validates the configuration and starts logging.
fn logged(raw: &RawConfig) -> Result<Config> {
    let config = Config::new(raw)?;
    logging::start(&config.log, None);
    Ok(config)
}

fn print(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    let done = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    done.map_err(|error| {
        Error::unavailable("cannot write to standard output; check where it is redirected")
            .with("cause", &error)
            .because(error)
    })
}
