//! Helpers that run other programs and report the result of each step.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// The cargo options that compile through `xtask/rustc.sh`, so that one build also lints. A separate
/// `cargo clippy` would process all code and dependencies again. Cargo shares the workspace's build
/// artefacts only between commands that use the same workspace wrapper.
pub(crate) const BY_CLIPPY: &str = "--config build.rustc-workspace-wrapper='xtask/rustc.sh' \
    --config build.rustc-wrapper='xtask/rustc.sh'";

/// Returns the root of the checkout.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("xtask is in the root of the checkout")
        .to_path_buf()
}

/// The options that apply to every cargo invocation.
#[derive(Clone, Copy)]
pub(crate) struct Cargo {
    pub(crate) locked: bool,
}

impl Cargo {
    /// Runs `cargo <arguments>`, adding `--locked` if requested. `arguments` must not contain `--`.
    pub(crate) fn run(self, arguments: &str) -> Result<()> {
        run("cargo", self.words(arguments))
    }

    /// Splits `arguments` into words and appends `--locked` if requested.
    pub(crate) fn words(self, arguments: &str) -> impl Iterator<Item = &str> {
        let locked = self.locked.then_some("--locked");
        arguments.split_whitespace().chain(locked)
    }
}

/// Settings for jemalloc, the compiler's allocator. Huge pages that are kept until the compiler
/// exits save page faults and TLB misses, which are expensive in a virtual machine.
const COMPILER_ALLOCATOR: &str = "thp:always,metadata_thp:always,dirty_decay_ms:-1";

/// Runs a program in the root of the checkout. The program inherits standard output and standard
/// error.
pub(crate) fn run<A: AsRef<OsStr>>(
    program: impl AsRef<OsStr>,
    arguments: impl IntoIterator<Item = A>,
) -> Result<()> {
    let (mut command, line) = command(program, arguments);
    let status = command
        .status()
        .with_context(|| format!("could not start {line}"))?;
    if !status.success() {
        bail!("{line} failed: {status}");
    }
    Ok(())
}

/// Like [`run`], but the program's output is shown only as part of the error if it fails.
pub(crate) fn run_quietly<A: AsRef<OsStr>>(
    program: impl AsRef<OsStr>,
    arguments: impl IntoIterator<Item = A>,
) -> Result<()> {
    let (mut command, line) = command(program, arguments);
    let ended = command
        .output()
        .with_context(|| format!("could not start {line}"))?;
    if !ended.status.success() {
        let [out, err] = [&ended.stdout, &ended.stderr].map(|text| String::from_utf8_lossy(text));
        bail!("{out}{err}{line} failed: {}", ended.status);
    }
    Ok(())
}

/// Runs a program and returns its standard output.
pub(crate) fn output<A: AsRef<OsStr>>(
    program: impl AsRef<OsStr>,
    arguments: impl IntoIterator<Item = A>,
) -> Result<String> {
    let (mut command, line) = command(program, arguments);
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("could not start {line}"))?;
    if !output.status.success() {
        bail!("{line} failed: {}", output.status);
    }
    String::from_utf8(output.stdout)
        .with_context(|| format!("the output of {line} is not valid UTF-8"))
}

/// Returns whether a program starts and succeeds. Its output is discarded.
pub(crate) fn succeeds<A: AsRef<OsStr>>(
    program: impl AsRef<OsStr>,
    arguments: impl IntoIterator<Item = A>,
) -> bool {
    let (mut command, _) = command(program, arguments);
    command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Builds a command, and returns it together with its command line for messages.
fn command<A: AsRef<OsStr>>(
    program: impl AsRef<OsStr>,
    arguments: impl IntoIterator<Item = A>,
) -> (Command, String) {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(root());
    remove_package_variables(&mut command, std::env::vars_os().map(|(name, _)| name));
    if only_compiles(&command)
        && std::env::var_os("MALLOC_CONF").is_none()
        && Path::new("/sys/kernel/mm/transparent_hugepage").exists()
    {
        command.env("MALLOC_CONF", COMPILER_ALLOCATOR);
    }
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let line: Vec<_> = words.map(OsStr::to_string_lossy).collect();
    let line = format!("`{}`", line.join(" "));
    (command, line)
}

/// Returns whether a command runs the compiler, and no server such as Redis that also uses jemalloc.
fn only_compiles(command: &Command) -> bool {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    // An argument may be a shell script.
    let words = words
        .filter_map(OsStr::to_str)
        .flat_map(str::split_whitespace);
    let task = words.skip_while(|word| *word != "cargo").nth(1);
    task.is_some_and(|task| task == "build" || task == "check" || task == "install")
}

/// Removes the variables in which `cargo run` describes xtask's own package. Build scripts such as
/// ring's track them, so a child cargo that inherited them would rebuild what `cargo build` has
/// built.
fn remove_package_variables(command: &mut Command, inherited: impl Iterator<Item = OsString>) {
    for name in inherited {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
}

/// Runs named steps in order. It continues after a failure, so that one invocation reports every
/// problem.
#[derive(Default)]
pub(crate) struct Steps {
    report: Vec<String>,
    /// How many tests were skipped, by reason.
    skipped: BTreeMap<String, usize>,
    failed: Vec<String>,
}

impl Steps {
    /// Runs a step, and returns whether it succeeded.
    pub(crate) fn step(&mut self, name: &str, work: impl FnOnce() -> Result<()>) -> bool {
        self.step_within(name, None, work)
    }

    /// Like [`step`](Self::step), and reports the duration beside `budget`. Exceeding the budget is
    /// no failure, because the machine may be slow or busy.
    pub(crate) fn step_within(
        &mut self,
        name: &str,
        budget: Option<Duration>,
        work: impl FnOnce() -> Result<()>,
    ) -> bool {
        println!("── {name}");
        let started = Instant::now();
        let result = work();
        if let Err(error) = &result {
            println!("{error:#}");
            self.failed.push(name.to_owned());
        }
        let (verdict, taken) = (
            if result.is_ok() { "ok" } else { "FAILED" },
            started.elapsed(),
        );
        let budget = budget.map_or(String::new(), |budget| {
            let relation = if taken > budget { "OVER" } else { "within" };
            format!("  {relation} its budget of {} s", budget.as_secs())
        });
        let seconds = taken.as_secs_f64();
        self.report
            .push(format!("{name:<14} {verdict:<6} {seconds:>7.1} s{budget}"));
        result.is_ok()
    }

    /// Names tests that cannot run, and counts them in the report.
    pub(crate) fn skip(&mut self, tests: &[String], reason: &str, is_failure: bool) {
        if tests.is_empty() {
            return;
        }
        println!("── skipped: {reason}\n{}", tests.join("\n"));
        *self.skipped.entry(reason.to_owned()).or_default() += tests.len();
        let failure = "tests that this machine could run were skipped".to_owned();
        if is_failure && !self.failed.contains(&failure) {
            self.failed.push(failure);
        }
    }

    /// Adds the results of steps that ran beside these.
    pub(crate) fn append(&mut self, other: Self) {
        self.report.extend(other.report);
        self.failed.extend(other.failed);
        for (reason, count) in other.skipped {
            *self.skipped.entry(reason).or_default() += count;
        }
    }

    /// Prints the result and duration of each step, and fails if any step failed.
    pub(crate) fn finish(self) -> Result<()> {
        println!("──\n{}", self.report.join("\n"));
        for (reason, count) in &self.skipped {
            println!("{count} skipped: {reason}");
        }
        if !self.failed.is_empty() {
            bail!(
                "failed steps: {}; see the errors above",
                self.failed.join(", ")
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
