//! The `ci` command, which runs every check that a change must pass.

use anyhow::Result;

use crate::builds::Build;
use crate::groups::{Group, tools_of};
use crate::runner::Plan;
use crate::setup::tools::LINTERS;
use crate::setup::{self, Setup};
use crate::shell::{Cargo, Steps, run, run_quietly};
use crate::workspace::Workspace;
use crate::{Options, tidy};

/// Runs the quick checks and `groups`, and then the checks that need a build or a tool.
pub(crate) fn check(mut options: Options, groups: Vec<Group>) -> Result<()> {
    let (cargo, workspace) = (options.cargo(), Workspace::read()?);
    let mut setup = Setup::start(&[vec![LINTERS], tools_of(&groups)].concat(), options)?;
    // The user has agreed, so the groups need not ask again.
    options.install = true;
    let plan = Plan {
        groups,
        ..Plan::default()
    };
    let (mut steps, mut quick) = (Steps::default(), Steps::default());
    // The quick checks use one core, so the build starts beside them.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // `cargo fmt` does not resolve dependencies, so it does not accept `--locked`.
            quick.step("fmt", || Cargo { locked: false }.run("fmt --all --check"));
            quick.step("tidy", tidy::check);
            quick.step("package", || package(cargo, &workspace));
        });
        plan.run(options, &mut steps);
    });
    steps.append(quick);
    steps.step("linters", || setup.finish());
    let linters = setup::folder().join("linters/bin");
    // Advisories are left out, because a new one would fail a change that did not cause it.
    let deny = ["check", "bans", "licenses", "sources"];
    steps.step("deny", || run(linters.join("cargo-deny"), deny));
    steps.step("workflows", || {
        run(linters.join("actionlint"), ["-oneline"])
    });
    let bare = Build::Default.cargo("build -p nexus-node --lib --no-default-features");
    steps.step("no features", || cargo.run(&bare));
    steps.step("clippy", || {
        Build::Default.deny_warnings(cargo, &workspace)?;
        Build::Full.deny_warnings(cargo, &workspace)
    });
    steps.finish()
}

/// Packages the crates that users can link into `target/package`, without building them.
fn package(cargo: Cargo, workspace: &Workspace) -> Result<()> {
    let published = workspace.packages.iter().filter(|it| it.publish.is_none());
    let packages = String::from_iter(published.map(|it| format!(" -p {}", it.name)));
    let command = format!("package --no-verify --allow-dirty --exclude-lockfile{packages}");
    run_quietly("cargo", cargo.words(&command))
}

#[cfg(test)]
mod tests;
