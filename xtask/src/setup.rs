//! Installs the tools that tests need. They go into `.tools/`, except for system packages, which are
//! installed only with the user's consent.

use std::collections::BTreeSet;
use std::io::{IsTerminal, stdin};
use std::path::PathBuf;
use std::thread::JoinHandle;

use anyhow::{Context, Result, bail, ensure};

use crate::Options;
use crate::privileges::is_root;
use crate::shell::{root, run, succeeds};
pub(crate) use local::{Local, models, nextest, python_builder};
use tools::Tool;

mod local;
pub(crate) mod tools;

/// Returns the folder `.tools`, or the cache that it links to. Some tools record their own path, so
/// this must not depend on the checkout.
pub(crate) fn folder() -> PathBuf {
    let tools = root().join(".tools");
    std::fs::read_link(&tools).map_or(tools, |cache| root().join(cache))
}

/// An installation in the background, since much of it is waiting for downloads.
pub(crate) struct Setup(Option<JoinHandle<Result<()>>>);

impl Setup {
    /// Starts to install those of `tools` that are missing, after asking for any consent.
    pub(crate) fn start(tools: &[Tool], options: Options) -> Result<Self> {
        let missing = ask(tools, options)?;
        if !missing.packages.is_empty() && !is_root() {
            // The output of the build would hide a later prompt for the password.
            run("sudo", ["true"]).with_context(|| missing.describe())?;
        }
        let tools = tools.to_vec();
        Ok(Self(Some(std::thread::spawn(move || install(&tools)))))
    }

    /// Waits for the installation, unless that has been done.
    pub(crate) fn finish(&mut self) -> Result<()> {
        let ended = self.0.take().map_or(Ok(Ok(())), JoinHandle::join);
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Finds the missing tools. If they change the system, fails unless the user agrees.
fn ask(tools: &[Tool], options: Options) -> Result<Missing> {
    let missing = Missing::of(tools);
    let lacks_apt = !missing.packages.is_empty() && !succeeds("apt-get", ["--version"]);
    if lacks_apt || !missing.by_hand.is_empty() {
        bail!(
            "{}Install them, and run this command again.",
            missing.describe()
        );
    }
    if options.install || missing.packages.is_empty() && missing.outside.is_empty() {
        return Ok(missing);
    }
    let mut answer = String::new();
    if stdin().is_terminal() {
        eprint!("{}Install them now, as root? [y/N] ", missing.describe());
        stdin().read_line(&mut answer)?;
    }
    ensure!(
        ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()),
        "{}Install them, or add `--install` to let this command do so.",
        missing.describe()
    );
    Ok(missing)
}

#[derive(Default)]
struct Missing {
    /// The names of Debian packages.
    packages: BTreeSet<&'static str>,
    /// What cannot be installed from here.
    by_hand: BTreeSet<&'static str>,
    /// The tools that have a folder of their own, and those folders that are outside the checkout.
    local: Vec<local::Local>,
    outside: Vec<PathBuf>,
}

impl Missing {
    fn of(tools: &[Tool]) -> Self {
        let (mut missing, mut seen) = (Self::default(), Vec::new());
        for &tool in tools {
            missing.add(tool, &mut seen);
        }
        missing
    }

    fn add(&mut self, tool: Tool, seen: &mut Vec<Tool>) {
        if seen.contains(&tool) {
            return;
        }
        seen.push(tool);
        match tool {
            Tool::Package(name, probe) if !has(probe) => _ = self.packages.insert(name),
            Tool::ByHand(name, probe) if !has(probe) => _ = self.by_hand.insert(name),
            Tool::Local(local) if !local.is_installed() => {
                local.needs().iter().for_each(|&it| self.add(it, seen));
                let is_ours = |it: &PathBuf| it.starts_with(root()) || it.starts_with(folder());
                self.outside
                    .extend(Some(local.folder()).filter(|it| !is_ours(it)));
                self.local.push(local);
            }
            _ => {}
        }
    }

    /// Lists everything that is missing outside the checkout.
    fn describe(&self) -> String {
        let mut text = "these tools are missing:\n".to_owned();
        if !self.packages.is_empty() {
            text += &format!(
                "  system packages, by their names in Debian: {}\n",
                self.package_names()
            );
        }
        text.extend(self.by_hand.iter().map(|it| format!("  {it}\n")));
        text.extend(
            self.outside
                .iter()
                .map(|it| format!("  {}\n", it.display())),
        );
        text
    }

    fn package_names(&self) -> String {
        Vec::from_iter(self.packages.iter().copied()).join(" ")
    }
}

/// Installs as much as it can, and reports all failures together.
fn install(tools: &[Tool]) -> Result<()> {
    std::fs::create_dir_all(folder()).context("could not create .tools")?;
    // Two installations of the same tool at once would damage it.
    let lock = std::fs::File::open(folder())?;
    lock.lock().context("could not lock .tools")?;
    let (missing, mut failures) = (Missing::of(tools), Vec::new());
    if !missing.packages.is_empty() {
        let install = format!(
            "install --no-install-recommends --yes {}",
            missing.package_names()
        );
        failures.extend(apt("update").and_then(|()| apt(&install)).err());
    }
    failures.extend(missing.local.iter().filter_map(|it| it.install().err()));
    let failures = Vec::from_iter(failures.iter().map(|it| format!("{it:#}")));
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Returns whether a shell command succeeds. Debian has `/usr/sbin` only on root's `PATH`.
fn has(probe: &str) -> bool {
    succeeds(
        "sh",
        ["-c", &format!("PATH=$PATH:/usr/sbin:/sbin; {probe}")],
    )
}

fn apt(arguments: &str) -> Result<()> {
    let line =
        format!("env DEBIAN_FRONTEND=noninteractive apt-get -qq -o=Dpkg::Use-Pty=0 {arguments}");
    run(if is_root() { "env" } else { "sudo" }, line.split(' '))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builds::Build;
    use crate::groups::{Group, tools_of};

    #[test]
    fn everything_missing_is_listed_at_once() {
        let missing = Missing::of(&[
            Tool::Package("b", "false"),
            Tool::Package("present", "true"),
            Tool::ByHand("c, from its site", "false"),
            Tool::Package("a", "no-such-program"),
        ]);
        assert!(
            missing
                .describe()
                .ends_with("Debian: a b\n  c, from its site\n")
        );
    }

    #[test]
    fn the_readme_names_every_tool_of_the_default_groups() {
        let readme = include_str!("../../README.md");
        let line = readme
            .lines()
            .find(|it| it.contains("apt install"))
            .unwrap();
        for tool in tools_of(&Group::of(Build::Default)) {
            let is_named = matches!(tool, Tool::Package(name, _) if line.contains(name));
            assert!(is_named, "{tool:?}");
        }
    }
}
