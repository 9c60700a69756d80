//! The `ci` command, which runs every check that a change must pass, and the commands that run all
//! tests or the plugin tests.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::select::{ALL_FEATURES, PROGRAMS};
use crate::shell::{BY_CLIPPY, Cargo, Steps, output, run, run_quietly, succeeds};
use crate::workspace::{Package, Target, Workspace};
use crate::{privileges, setup, slowest, tidy};

/// Runs the formatting check, tidy, dependency bans, lints and tests, with the cheapest first.
pub(crate) fn everything(cargo: Cargo) -> Result<()> {
    let workspace = Workspace::read()?;
    let build = build_command(&workspace);
    let mut steps = Steps::default();
    setup::beside(&mut steps, |steps| {
        // `cargo fmt` does not resolve dependencies, so it does not accept `--locked`.
        steps.step("fmt", || Cargo { locked: false }.run("fmt --all --check"));
        steps.step("tidy", tidy::check);
        if succeeds("cargo", ["deny", "--version"]) {
            // Advisories are skipped because they need a downloaded database. The other checks do
            // not.
            steps.step("deny", || {
                Cargo { locked: false }.run("deny check bans licenses sources")
            });
        }
        steps.step("build", || cargo.run(&format!("{build} --timings")));
    });
    steps.step("clippy", || deny_warnings(cargo, &build));
    test_steps(&mut steps, cargo, &workspace, &[]);
    steps.step("slowest", || slowest::print(&workspace));
    steps.finish()
}

/// Installs what the tests need and runs every test in the workspace. `options` are passed to
/// nextest.
pub(crate) fn test(cargo: Cargo, options: &[String]) -> Result<()> {
    let workspace = Workspace::read()?;
    let build = build_command(&workspace);
    let mut steps = Steps::default();
    setup::beside(&mut steps, |steps| {
        steps.step("build", || cargo.run(&build));
    });
    test_steps(&mut steps, cargo, &workspace, options);
    steps.finish()
}

/// Runs the WebAssembly plugin tests. `ci` omits them because wasmtime takes minutes to build.
pub(crate) fn plugins(cargo: Cargo) -> Result<()> {
    let mut steps = Steps::default();
    let tests = format!(
        "test --workspace --features nexus-node/driver-wasm --test main {BY_CLIPPY} -- a_plugin_has_a_say"
    );
    steps.step("engine", || {
        cargo.run(&format!(
            "test -p nexus-driver-wasm --features engine {BY_CLIPPY}"
        ))
    });
    steps.step("build", || {
        cargo.run(&format!(
            "build --profile test --workspace --features nexus-node/driver-wasm --bins --test main {BY_CLIPPY}"
        ))
    });
    steps.step("node", || cargo.run(&tests));
    steps.finish()
}

/// Returns one cargo command that builds both the programs and the tests. Separate builds would
/// resolve different features for the dependencies and compile them twice.
///
/// Every target is compiled, and so linted. A program that no test starts is compiled only as a
/// test harness if it has one. There its `main` is unreachable, so no code is generated for it.
fn build_command(workspace: &Workspace) -> String {
    let is_built = |(package, target): &(&Package, &Target)| match target.kind() {
        "bin" if package.is_released() || PROGRAMS.contains(&target.name.as_str()) => true,
        "bin" | "example" | "bench" | "test" => !target.test,
        _ => false,
    };
    let built = workspace.targets().filter(is_built);
    let options: Vec<_> = built.map(|(_, target)| target.option()).collect();
    let options = options.join(" ");
    format!("build --profile test --workspace --tests {options} {BY_CLIPPY}")
}

/// With `--workspace --doc`, cargo would also search the libraries that set `doctest = false`.
fn doctest_command(workspace: &Workspace) -> String {
    let tested = workspace.targets().filter(|(_, target)| target.doctest);
    let names: Vec<_> = tested.map(|(package, _)| package.name.as_str()).collect();
    let names = names.join(" -p ");
    format!("test {ALL_FEATURES} -p {names} --doc --quiet {BY_CLIPPY}")
}

fn test_steps(steps: &mut Steps, cargo: Cargo, workspace: &Workspace, options: &[String]) {
    let runnable = privileges::runnable_tests(steps);
    // Doctests keep only one core busy, so they run at the same time as the other tests.
    let doctests = doctest_command(workspace);
    let doctests = std::thread::spawn(move || run_quietly("cargo", cargo.words(&doctests)));
    steps.step("tests", || {
        slowest::forget_tests()?;
        let arguments = format!("nextest run --workspace --tests {BY_CLIPPY}");
        let arguments = cargo.words(&arguments).chain(["-E", &runnable]);
        let options = options.iter().map(String::as_str);
        run(setup::nextest()?, arguments.chain(options))
    });
    steps.step("doctests", || {
        let ended = doctests.join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
}

/// Fails if the build has warnings, which cargo replays for targets that are already built. Denying
/// warnings during the build itself would let one warning prevent the tests from running.
fn deny_warnings(cargo: Cargo, build: &str) -> Result<()> {
    let arguments = format!("{build} --quiet --message-format=json");
    let mut warnings = BTreeSet::new();
    for line in output("cargo", cargo.words(&arguments))?.lines() {
        let said: serde_json::Value = serde_json::from_str(line)?;
        warnings.extend(said["message"]["rendered"].as_str().map(str::to_owned));
    }
    ensure!(warnings.is_empty(), "{}", String::from_iter(warnings));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_build_has_what_tests_start_and_what_has_no_harness() {
        let build = build_command(&Workspace::read().expect("cargo reads the workspace"));
        for built in [
            "--bin nexus ",
            "--bin nexus-node ",
            "--bin released-caller ",
            "--bench handles ",
        ] {
            assert!(build.contains(built), "{built}: {build}");
        }
        for only_checked in ["nexus-bench", "nexus-nemesis", "nexus-peers", "conformance"] {
            assert!(!build.contains(only_checked), "{only_checked}: {build}");
        }
    }
}
