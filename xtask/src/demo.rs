//! The `demo` command, which builds `nexus` and shows its main job on a real folder.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::builds::Build;
use crate::shell::{Cargo, root, run};
use crate::workspace::Workspace;

/// Builds both programs as the tests do, so that `cargo xtask test` reuses the build.
pub(crate) fn show(cargo: Cargo, folder: Option<PathBuf>) -> Result<()> {
    let folder = std::path::absolute(folder.unwrap_or_else(root))?;
    ensure!(
        folder.is_dir(),
        "{} is not a folder; name a project, or nothing for this checkout",
        folder.display()
    );
    cargo.run(
        &Build::Default.cargo("build -p nexus-cli -p nexus-node --bin nexus --bin nexus-node"),
    )?;
    let programs = Workspace::read()?.target_directory.join("debug");
    let shown = run("sh", [Path::new("xtask/demo.sh"), &programs, &folder]);
    shown.ok().context("the demo stopped at the error above")
}
