//! Turns the filters of `cargo xtask test` into the targets to build and the tests to run.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};

use crate::sources::{self, Read, is_name};
use crate::workspace::{Package, Target, Workspace};

/// The programs that any end-to-end test may start.
pub(crate) const PROGRAMS: [&str; 2] = ["nexus", "nexus-node"];

/// The package of the end-to-end tests.
const END_TO_END: &str = "nexus-tests";

/// The tests of the server, some of which start those programs too.
const PROTOCOLS: &str = "protocols";

/// The module of those tests that starts the programs in `tests/released`.
const RELEASED: &str = "released::";

/// The module in which a crate runs its tests again on a real node, below zone mounts.
const BELOW_MOUNTS: &str = "below_mounts::";

/// Cargo resolves features from the selected packages. This package enables every feature that
/// `--workspace` does. It has no library, so `--lib` builds nothing from it.
pub(crate) const ALL_FEATURES: &str = "-p nexus-features";

/// The targets and tests that a list of filters selects. Every build uses the features of the whole
/// workspace.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// `-p` options for the libraries whose unit tests run.
    libraries: BTreeSet<String>,
    /// Options for the other targets whose tests run.
    targets: BTreeSet<String>,
    /// Options for the programs that those tests start.
    programs: BTreeSet<String>,
    /// `-p` options for the libraries whose doctests run.
    doctests: BTreeSet<String>,
    /// Nextest filters; a test runs if any of them matches.
    tests: BTreeSet<String>,
}

impl Selection {
    pub(crate) fn new(filters: &[&str], workspace: &Workspace, read: Read<'_>) -> Result<Self> {
        let mut selection = Self::default();
        // The names of each target's tests, by its root file. A target is scanned at most once.
        let mut scanned = BTreeMap::new();
        let mut tests = |target: &Target, part: &str| -> Vec<String> {
            let names = scanned.entry(target.src_path.clone());
            let names = names.or_insert_with(|| sources::tests(&target.src_path, read).names);
            names
                .iter()
                .filter(|name| name.contains(part))
                .cloned()
                .collect()
        };
        for filter in filters {
            selection.add(filter, workspace, &mut tests)?;
        }
        Ok(selection)
    }

    /// Adds what one filter selects. `tests` returns the names of a target's tests that contain a
    /// given substring.
    fn add(
        &mut self,
        filter: &str,
        workspace: &Workspace,
        tests: &mut impl FnMut(&Target, &str) -> Vec<String>,
    ) -> Result<()> {
        let (scope, part) = parse(filter, workspace)?;
        let mut found = false;
        for (package, target) in workspace.targets() {
            if !scope.is_none_or(|scope| is_in(scope, package, target)) {
                continue;
            }
            if target.doctest && part.is_empty() {
                self.doctests.insert(format!("-p {}", package.name));
                found = true;
            }
            if !target.test {
                continue;
            }
            let names = tests(target, part);
            if names.is_empty() {
                continue;
            }
            found = true;
            self.add_target(package, target, part);
            let reruns = names.iter().any(|name| name.starts_with(BELOW_MOUNTS));
            if package.name == END_TO_END || target.name == PROTOCOLS || reruns {
                let released = names.iter().any(|name| name.starts_with(RELEASED));
                self.add_programs(workspace, released);
            }
        }
        match scope {
            _ if found => Ok(()),
            Some(scope) if part.is_empty() => bail!("`{scope}` has no tests of its own"),
            Some(scope) => bail!("no test of `{scope}` has `{part}` in its name"),
            None => bail!("no test has `{part}` in its name. {}", scopes(workspace)),
        }
    }

    fn add_target(&mut self, package: &Package, target: &Target, part: &str) {
        let (package, name) = (&package.name, &target.name);
        let binary = match target.kind() {
            "lib" => package.clone(),
            "test" => format!("{package}::{name}"),
            kind => format!("{package}::{kind}/{name}"),
        };
        self.tests.insert(match part {
            "" => format!("binary_id(={binary})"),
            part => format!("binary_id(={binary}) & test(~{part})"),
        });
        match target.kind() {
            "lib" => self.libraries.insert(format!("-p {package}")),
            _ => self.targets.insert(target.option()),
        };
    }

    fn add_programs(&mut self, workspace: &Workspace, released: bool) {
        for (package, target) in workspace.targets() {
            let is_started =
                PROGRAMS.contains(&target.name.as_str()) || released && package.is_released();
            if target.kind() == "bin" && is_started {
                self.programs.insert(target.option());
            }
        }
    }

    /// Returns the `cargo build` options for the programs that the tests start. The options also
    /// name the integration tests, so that those build in parallel and cargo enables the features
    /// of dev-dependencies.
    pub(crate) fn programs(&self) -> Option<String> {
        let programs = joined(&self.programs)?;
        let tests = self
            .targets
            .iter()
            .filter(|option| option.starts_with("--test "));
        Some(format!("--workspace {programs} {}", joined(tests)?))
    }

    /// Returns the options for each `cargo test` invocation. `--lib` applies to every selected
    /// package, so the libraries need a separate invocation.
    pub(crate) fn builds(&self) -> Vec<String> {
        let targets = joined(&self.targets).map(|targets| format!("--workspace {targets}"));
        let libraries = joined(&self.libraries);
        let libraries = libraries.map(|packages| format!("{packages} {ALL_FEATURES} --lib"));
        targets.into_iter().chain(libraries).collect()
    }

    /// Returns the `cargo test` options for the doctests of the crates that were selected in full.
    pub(crate) fn doctests(&self) -> Option<String> {
        joined(&self.doctests).map(|packages| format!("{packages} {ALL_FEATURES} --doc"))
    }

    /// Returns the nextest filter for the selected tests.
    pub(crate) fn filter(&self) -> String {
        Vec::from_iter(self.tests.iter().map(String::as_str)).join(" | ")
    }
}

/// Splits a filter into a crate or test target, and a substring of a test's name. An empty
/// substring selects all tests.
fn parse<'a>(filter: &'a str, workspace: &Workspace) -> Result<(Option<&'a str>, &'a str)> {
    let is_scope = |scope: &str| {
        let mut targets = workspace.targets();
        targets.any(|(package, target)| is_in(scope, package, target))
    };
    ensure!(!filter.is_empty(), "a filter is empty");
    let (scope, part) = match filter.split_once('/') {
        Some(both) => both,
        None if is_scope(filter) => (filter, ""),
        None if filter.chars().all(|c| is_name(c) || c == ':') => return Ok((None, filter)),
        None => (filter, ""),
    };
    ensure!(
        is_scope(scope),
        "there is no crate or test target `{scope}`. {}",
        scopes(workspace)
    );
    Ok((Some(scope), part))
}

fn is_in(scope: &str, package: &Package, target: &Target) -> bool {
    package.name == scope || target.kind() == "test" && target.name == scope
}

/// Lists the crates and test targets, for an error message.
fn scopes(workspace: &Workspace) -> String {
    let crates = workspace.packages.iter().map(|package| &*package.name);
    let targets = workspace.targets().map(|(_, target)| target);
    let targets = targets.filter(|target| target.kind() == "test");
    format!(
        "A filter is a crate, a test target, a part of a test's name, or CRATE/PART or TARGET/PART.\n\
         crates: {}\ntest targets: {}",
        Vec::from_iter(BTreeSet::from_iter(crates)).join(", "),
        Vec::from_iter(targets.map(|target| &*target.name)).join(", "),
    )
}

/// Joins the options with spaces. Returns `None` if there are none.
fn joined<'a>(options: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let options: Vec<_> = options.into_iter().map(String::as_str).collect();
    (!options.is_empty()).then(|| options.join(" "))
}

#[cfg(test)]
mod tests;
