//! Turns the filters of `cargo xtask test` into the targets to build and the tests to run.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};

use crate::builds::{Build, PROGRAMS};
use crate::sources::{self, Read, is_name};
use crate::workspace::{Package, Target, Workspace};

/// The package of the end-to-end tests, whose library starts the programs.
const END_TO_END: &str = "nexus-tests";

/// The module of those tests that starts the programs in `tests/released`.
const RELEASED: &str = "released::";

/// Targets, each as the name of its package and its cargo option.
type Targets = BTreeSet<(String, String)>;

/// The targets and tests that a list of filters selects.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// The libraries whose unit tests run.
    libraries: Targets,
    /// The other targets whose tests run.
    targets: Targets,
    /// The programs that those tests start.
    programs: Targets,
    /// The libraries whose doctests run.
    doctests: Targets,
    /// Nextest filters; a test runs if any of them matches.
    tests: BTreeSet<String>,
}

impl Selection {
    pub(crate) fn new(
        filters: &[impl AsRef<str>],
        workspace: &Workspace,
        read: Read<'_>,
    ) -> Result<Self> {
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
            selection.add(filter.as_ref(), workspace, &mut tests)?;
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
                self.doctests
                    .insert((package.name.clone(), "--doc".to_owned()));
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
            let has_harness = package.dependencies.iter().any(|it| it.name == END_TO_END);
            if target.kind() == "test" && (has_harness || package.name == END_TO_END) {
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
            "lib" => self.libraries.insert((package.clone(), "--lib".to_owned())),
            _ => self.targets.insert((package.clone(), target.option())),
        };
    }

    fn add_programs(&mut self, workspace: &Workspace, released: bool) {
        for (package, target) in workspace.targets() {
            let is_started =
                PROGRAMS.contains(&target.name.as_str()) || released && package.is_released();
            if target.kind() == "bin" && is_started {
                self.programs
                    .insert((package.name.clone(), target.option()));
            }
        }
    }

    /// Returns whether some of the tests may exist only in the full build.
    pub(crate) fn needs_full_build(&self) -> bool {
        let mut all = self
            .libraries
            .iter()
            .chain(&self.targets)
            .chain(&self.doctests);
        all.any(|(package, _)| Build::Full.has(package))
    }

    /// Returns the `cargo build` options for the programs that the tests start. The options also
    /// name the integration tests, so that those build in parallel.
    pub(crate) fn programs(&self, build: Build) -> Option<String> {
        let tests = self.targets.iter().filter(|it| it.1.starts_with("--test "));
        options(build, self.programs.iter().chain(tests)).filter(|_| !self.programs.is_empty())
    }

    /// Returns the options for each `cargo test` invocation. `--lib` applies to every selected
    /// package, so the libraries need a separate invocation.
    pub(crate) fn builds(&self, build: Build) -> Vec<String> {
        let both = [&self.targets, &self.libraries].into_iter();
        both.filter_map(|it| options(build, it)).collect()
    }

    /// Returns the `cargo test` options for the doctests of the crates that were selected in full.
    pub(crate) fn doctests(&self, build: Build) -> Option<String> {
        let is_new = |it: &&(String, String)| build == Build::Default || !Build::Default.has(&it.0);
        options(build, self.doctests.iter().filter(is_new))
    }

    /// Selects only the doctests, of every crate. With `--workspace --doc`, cargo would also search
    /// the libraries that set `doctest = false`.
    pub(crate) fn all_doctests(workspace: &Workspace) -> Self {
        let tested = workspace.targets().filter(|(_, target)| target.doctest);
        Self {
            doctests: tested
                .map(|(package, _)| (package.name.clone(), "--doc".to_owned()))
                .collect(),
            ..Self::default()
        }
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

/// Returns the cargo options for those of the targets that `build` has, if there are any.
fn options<'a>(
    build: Build,
    targets: impl IntoIterator<Item = &'a (String, String)>,
) -> Option<String> {
    let targets = targets.into_iter().filter(|it| build.has(&it.0));
    let (packages, targets): (BTreeSet<_>, BTreeSet<_>) = targets
        .map(|(package, target)| (format!("-p {package}"), target.clone()))
        .unzip();
    (!targets.is_empty()).then(|| Vec::from_iter(packages.into_iter().chain(targets)).join(" "))
}

#[cfg(test)]
mod tests;
