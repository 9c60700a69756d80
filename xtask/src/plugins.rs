//! Builds the plugins in `clients/plugin`, which the tests and the benchmark enable.

use std::fs;

use anyhow::Result;

use crate::setup::Setup;
use crate::setup::tools::Tool;
use crate::shell::{Cargo, root};
use crate::{Options, cross};

const WORKSPACE: &str = "clients/plugin";
const PLUGINS: [&str; 3] = [
    "examples/docs-to-skill",
    "examples/no-secrets",
    "tests/probe",
];
const TARGET: &str = "wasm32-unknown-unknown";

pub(crate) fn tools() -> Vec<Tool> {
    Vec::from_iter(cross::library_source(TARGET))
}

/// Installs what the build needs, and then runs it.
pub(crate) fn install_and_build(options: Options) -> Result<()> {
    Setup::start(&tools(), options)?.finish()?;
    build(options.cargo())
}

/// Lints and builds the plugins. Each gets a folder in `target/plugins` with its manifest and component.
pub(crate) fn build(cargo: Cargo) -> Result<()> {
    let manifest = format!("--manifest-path {WORKSPACE}/Cargo.toml");
    Cargo { locked: false }.run(&format!("fmt --all --check {manifest}"))?;
    let task = format!(
        "build --release --workspace {manifest} --config {WORKSPACE}/.cargo/config.toml \
         --config build.rustc-workspace-wrapper='clippy-driver' --config env.CLIPPY_ARGS='-Dwarnings'"
    );
    let built = cross::compile(cargo, "cargo", &task, TARGET, &[])?.join("release");
    for plugin in PLUGINS {
        let source = root().join(WORKSPACE).join(plugin);
        let name = plugin.rsplit('/').next().unwrap_or(plugin);
        let (folder, component) = (
            root().join("target/plugins").join(name),
            name.replace('-', "_") + ".wasm",
        );
        fs::create_dir_all(&folder)?;
        fs::copy(source.join("plugin.yaml"), folder.join("plugin.yaml"))?;
        fs::copy(built.join(&component), folder.join(&component))?;
    }
    Ok(())
}
