//! Builds and runs test groups, or the tests in them that filters select.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::builds::Build;
use crate::groups::{Group, tools_of};
use crate::nextest::Nextest;
use crate::privileges::{self, Lack};
use crate::reports::{AVOIDABLE, Reports};
use crate::select::Selection;
use crate::setup::Setup;
use crate::shell::{Cargo, Steps};
use crate::workspace::Workspace;
use crate::{Options, plugins, sources};

/// The environment variable that sets how many tests nextest runs at once.
const TEST_THREADS: &str = "NEXTEST_TEST_THREADS";

/// The tests to run, and how.
#[derive(Default)]
pub(crate) struct Plan<'a> {
    pub(crate) groups: Vec<Group>,
    /// The filters of `cargo xtask test`. Without any, the whole groups run.
    pub(crate) filters: &'a [&'a str],
    /// `NAME=value` pairs for the environment of the tests.
    pub(crate) variables: &'a [String],
    /// Options for nextest.
    pub(crate) options: &'a [&'a str],
    /// Whether `deployments` repeats whole suites.
    pub(crate) is_wide: bool,
}

impl Plan<'_> {
    /// Adds a step for each build and group.
    pub(crate) fn run(&self, options: Options, steps: &mut Steps) {
        if let Err(error) = self.try_run(options, steps) {
            steps.step("preparation", || Err(error));
        }
    }

    fn try_run(&self, options: Options, steps: &mut Steps) -> Result<()> {
        let workspace = Workspace::read()?;
        let selection = match self.filters {
            [] => None,
            filters => Some(Selection::new(filters, &workspace, &sources::read)?),
        };
        // Which groups a selection touches, and so which tools it needs, is known only after the build.
        let whole_groups = if selection.is_none() {
            &*self.groups
        } else {
            &[]
        };
        let mut setup = Setup::start(&tools_of(whole_groups), options)?;
        let mut runner = Runner {
            plan: self,
            options,
            nextest: Nextest::new(&workspace)?,
            lacks: privileges::lacking(),
            reports: Reports::default(),
            workspace,
            selection,
        };
        let mut found_any = false;
        for build in [Build::Default, Build::Full] {
            if build == Build::Full && !runner.needs_full_build()? {
                break;
            }
            let name = format!("{} build", build.name());
            if !steps.step(&name, || runner.compile(build)) {
                return setup.finish();
            }
            let groups = runner.groups_with_tests(build)?;
            if !groups.is_empty() {
                if runner.selection.is_some() {
                    setup = Setup::start(&tools_of(&groups), options)?;
                }
                steps.step("setup", || setup.finish());
            }
            if groups.contains(&Group::Plugins) {
                steps.step("plugins build", || plugins::build(runner.cargo()));
            }
            for &group in &groups {
                runner.run_group(group, steps)?;
            }
            found_any |= runner.run_doctests(build, steps) || !groups.is_empty();
        }
        ensure!(
            found_any,
            "the filters select no test of these groups; leave out `--group`"
        );
        if runner.selection.is_none() {
            runner.reports.print_slowest();
        }
        Ok(())
    }
}

struct Runner<'a> {
    plan: &'a Plan<'a>,
    options: Options,
    workspace: Workspace,
    selection: Option<Selection>,
    nextest: Nextest,
    lacks: Vec<Lack>,
    reports: Reports,
}

impl Runner<'_> {
    fn cargo(&self) -> Cargo {
        self.options.cargo()
    }

    fn needs_full_build(&self) -> Result<bool> {
        let has_own_tests = self
            .selection
            .as_ref()
            .is_some_and(Selection::needs_full_build);
        Ok(has_own_tests || !self.groups_with_tests(Build::Full)?.is_empty())
    }

    /// Builds the tests, and leaves this build's node in the place where they look for it.
    fn compile(&mut self, build: Build) -> Result<()> {
        let cargo = self.cargo();
        let Some(selection) = &self.selection else {
            let targets = build.all_targets(&self.workspace);
            cargo.run(&build.cargo(&format!("build --keep-going --timings {targets}")))?;
            self.reports.add_build(&self.workspace)?;
            let tests = format!("{} --tests", build.packages(&self.workspace));
            return self.add_all(build, &tests);
        };
        if let Some(programs) = selection.programs(build) {
            cargo.run(&build.cargo(&format!("build {programs}")))?;
        }
        let builds = selection.builds(build);
        builds
            .iter()
            .try_for_each(|targets| self.nextest.add(cargo, build, targets))
    }

    /// Adds a build's tests. Fails if one would never run, because its group runs before it is built.
    fn add_all(&mut self, build: Build, tests: &str) -> Result<()> {
        if build == Build::Default {
            return self.nextest.add(self.cargo(), build, tests);
        }
        let early = Group::of(Build::Default).into_iter();
        let early = Vec::from_iter(early.map(|it| self.filter(it))).join(" | ");
        let before = BTreeSet::from_iter(self.nextest.list(&early)?);
        self.nextest.add(self.cargo(), build, tests)?;
        let lost = &BTreeSet::from_iter(self.nextest.list(&early)?) - &before;
        ensure!(
            lost.is_empty(),
            "only the full build has these tests; put them into one of its groups in \
             .config/nextest.toml: {lost:#?}"
        );
        Ok(())
    }

    fn groups_with_tests(&self, build: Build) -> Result<Vec<Group>> {
        let mut groups = Vec::new();
        for group in Group::of(build) {
            if self.plan.groups.contains(&group)
                && (self.selection.is_none() || !self.nextest.list(&self.filter(group))?.is_empty())
            {
                groups.push(group);
            }
        }
        Ok(groups)
    }

    /// Returns the nextest filter for the selected tests of a group.
    fn filter(&self, group: Group) -> String {
        let passes = group.passes(self.plan.is_wide).into_iter();
        self.selected(&Vec::from_iter(passes.map(|it| it.filter)).join(" | "))
    }

    fn selected(&self, filter: &str) -> String {
        match &self.selection {
            Some(selection) => format!("({filter}) & ({})", selection.filter()),
            None => format!("({filter})"),
        }
    }

    fn run_group(&mut self, group: Group, steps: &mut Steps) -> Result<()> {
        let mut without = String::new();
        for lack in &self.lacks {
            let filter = format!("{} & ({}){without}", self.filter(group), lack.tests);
            let tests = self.nextest.list(&filter)?;
            let is_failure = self.options.strict && lack.is_avoidable;
            steps.skip(&tests, &lack.reason, is_failure);
            without += &format!(" - ({})", lack.tests);
        }
        let is_usual = self.selection.is_none() && !self.plan.is_wide;
        let budget = is_usual.then(|| group.budget());
        steps.step_within(&group.to_string(), budget, || {
            self.run_passes(group, &without)
        });
        for (reason, tests) in self.reports.take_skips() {
            steps.skip(
                &tests,
                &reason,
                self.options.strict && reason.contains(AVOIDABLE),
            );
        }
        Ok(())
    }

    /// Runs all passes of a group, also after one has failed. `without` ends each filter.
    fn run_passes(&mut self, group: Group, without: &str) -> Result<()> {
        let mut result = Ok(());
        for pass in group.passes(self.plan.is_wide) {
            let filter = self.selected(&pass.filter) + without;
            let may_be_empty = self.selection.is_some() || !without.is_empty();
            if may_be_empty && self.nextest.list(&filter)?.is_empty() {
                continue;
            }
            let mut variables = self.plan.variables.to_vec();
            if std::env::var_os(TEST_THREADS).is_none() {
                variables.push(format!("{TEST_THREADS}={}", group.threads()));
            }
            if let Some(place) = pass.place {
                println!("── {group}: {place}");
                variables.push(format!("NEXUS_TEST_PLACE={place}"));
            }
            result = result.and(self.nextest.run(&filter, variables, self.plan.options));
            self.reports
                .add_tests(pass.place.unwrap_or(&group.to_string()))?;
        }
        result
    }

    /// Runs the doctests, which count as `core`, or as `services` in the crates of optional drivers.
    /// Returns whether there were any.
    fn run_doctests(&self, build: Build, steps: &mut Steps) -> bool {
        let group = match build {
            Build::Default => Group::Core,
            Build::Full => Group::Services,
        };
        let all = Selection::all_doctests(&self.workspace);
        let doctests = self.selection.as_ref().unwrap_or(&all).doctests(build);
        let Some(doctests) = doctests.filter(|_| self.plan.groups.contains(&group)) else {
            return false;
        };
        let command = build.cargo(&format!("test --quiet {doctests}"));
        steps.step("doctests", || self.cargo().run(&command));
        true
    }
}
