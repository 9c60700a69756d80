//! The `console` command, which runs the JavaScript tools of the web console.

use anyhow::{Context, Result};
use clap::Subcommand;

use crate::setup::installed_program;
use crate::shell::{Cargo, run};

const FOLDER: &str = "crates/nexus-console";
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

pub(crate) fn perform(cargo: Cargo, task: &Task) -> Result<()> {
    install()?;
    match task {
        Task::Bundle => shell("node bundle.js"),
        Task::Format => shell("node_modules/.bin/biome check --write"),
        Task::Screenshots => {
            cargo.run("build -p nexus-node -p nexus-cli")?;
            shell("NEXUS_PROGRAMS=$OLDPWD/target/debug node tests/screenshots.js")
        }
    }
}

/// Measures how quickly the views appear, with the programs of the release build.
pub(crate) fn measure() -> Result<()> {
    install()?;
    shell("NEXUS_PROGRAMS=$OLDPWD/target/release node tests/bench.js")
}

/// Installs Chromium, and the packages of the lock file if that has changed.
pub(crate) fn install() -> Result<()> {
    installed_program("chromium")?;
    installed_program("npm")?;
    shell(
        "cmp -s package-lock.json node_modules/installed.json || \
         { npm ci --no-audit --no-fund --ignore-scripts --loglevel=error && \
         cp package-lock.json node_modules/installed.json; }",
    )
    .context("npm could not install the console's tools; is the registry reachable?")
}

fn shell(script: &str) -> Result<()> {
    run("sh", ["-ec", &format!("cd {FOLDER}; {script}")])
}
