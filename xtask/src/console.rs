//! The `console` command, which runs the JavaScript tools of the web console.

use anyhow::Result;
use clap::Subcommand;

use crate::Options;
use crate::setup::Setup;
use crate::setup::tools::FOR_CONSOLE;
use crate::shell::run;

pub(crate) const FOLDER: &str = "crates/nexus-console";
/// The bundled third-party libraries, and their licences.
pub(crate) const VENDOR: &str = "crates/nexus-console/web/vendor";

#[derive(Subcommand)]
pub(crate) enum Task {
    /// Bundle the third-party libraries into web/vendor, with their licences.
    Bundle,
    /// Format the scripts and styles, and apply the linter's safe fixes.
    Format,
    /// Save a picture of every view in target/screenshots. Needs libfaketime.
    Screenshots,
}

pub(crate) fn perform(options: Options, task: &Task) -> Result<()> {
    Setup::start(FOR_CONSOLE, options)?.finish()?;
    match task {
        Task::Bundle => shell("node bundle.js"),
        Task::Format => shell("node_modules/.bin/biome check --write"),
        Task::Screenshots => {
            options.cargo().run("build -p nexus-node -p nexus-cli")?;
            shell("NEXUS_PROGRAMS=$OLDPWD/target/debug node tests/screenshots.js")
        }
    }
}

/// Measures how quickly the views appear, with the programs of the release build.
pub(crate) fn measure(options: Options) -> Result<()> {
    Setup::start(FOR_CONSOLE, options)?.finish()?;
    shell("NEXUS_PROGRAMS=$OLDPWD/target/release node tests/bench.js")
}

fn shell(script: &str) -> Result<()> {
    run("sh", ["-ec", &format!("cd {FOLDER}; {script}")])
}
