//! Reads the reports of cargo and nextest: what took longest, and which tests skipped themselves.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::shell::root;
use crate::workspace::Workspace;

/// The profiles of `.config/nextest.toml`. Each writes its report to a folder of its own.
const PROFILES: [&str; 2] = ["default", "long"];

/// A test that finds out that the machine cannot run it prints this, followed by the reason.
const SKIPPED: &str = "skipped: ";
/// If the machine could run it after all, the reason goes on with this.
pub(crate) const AVOIDABLE: &str = "; to avoid this,";

/// Durations in seconds, by the name of a crate or test.
type Times = BTreeMap<String, f64>;

#[derive(Default)]
pub(crate) struct Reports {
    crates: Times,
    tests: Times,
    /// The names of the skipped tests, by reason.
    skips: BTreeMap<String, Vec<String>>,
}

impl Reports {
    /// Reads the report of the last build with `--timings`.
    pub(crate) fn add_build(&mut self, workspace: &Workspace) -> Result<()> {
        let page = read(
            &workspace
                .target_directory
                .join("cargo-timings/cargo-timing.html"),
        )?;
        for (name, seconds) in crates(&page).context("could not read cargo's timings")? {
            *self.crates.entry(name).or_default() += seconds;
        }
        Ok(())
    }

    /// Reads nextest's last report, if it wrote one, and keeps it as `target/nextest/NAME.xml`.
    pub(crate) fn add_tests(&mut self, name: &str) -> Result<()> {
        let folder = root().join("target/nextest");
        let reports = PROFILES.map(|profile| folder.join(profile).join("junit.xml"));
        for report in reports.iter().filter(|it| it.exists()) {
            self.add_junit(name, &read(report)?)
                .context("could not read nextest's report")?;
            std::fs::rename(report, folder.join(format!("{name}.xml")))?;
        }
        Ok(())
    }

    fn add_junit(&mut self, pass: &str, junit: &str) -> Option<()> {
        for element in junit.split("<testcase").skip(1) {
            let attribute = |name: &str| {
                let (_, rest) = element.split_once(&format!(" {name}=\""))?;
                rest.split('"').next()
            };
            let name = format!("{} {}", attribute("classname")?, attribute("name")?);
            let seconds = attribute("time")?.parse().ok()?;
            self.tests.insert(format!("{name} ({pass})"), seconds);
            if let Some(reason) = element.lines().find_map(|it| it.strip_prefix(SKIPPED)) {
                let reason = reason.replace("&apos;", "'");
                self.skips.entry(reason).or_default().push(name);
            }
        }
        Some(())
    }

    pub(crate) fn take_skips(&mut self) -> BTreeMap<String, Vec<String>> {
        std::mem::take(&mut self.skips)
    }

    pub(crate) fn print_slowest(self) {
        if !self.crates.is_empty() {
            print!("{}", ten_slowest("crates, with their tests", self.crates));
        }
        print!("{}", ten_slowest("tests", self.tests));
    }
}

fn read(report: &Path) -> Result<String> {
    std::fs::read_to_string(report).with_context(|| format!("could not read {}", report.display()))
}

/// Extracts the build time of each crate. Stable cargo reports timings only as a web page, which
/// embeds them as JSON in a script.
fn crates(page: &str) -> Option<Times> {
    #[derive(Deserialize)]
    struct Unit {
        name: String,
        duration: f64,
    }
    let (_, json) = page.split_once("const UNIT_DATA = ")?;
    let units = Vec::<Unit>::deserialize(&mut serde_json::Deserializer::from_str(json)).ok()?;
    let mut times = Times::new();
    for unit in units.into_iter().filter(|unit| unit.duration > 0.0) {
        *times.entry(unit.name).or_default() += unit.duration;
    }
    Some(times)
}

fn ten_slowest(what: &str, times: Times) -> String {
    let total = times.values().fold(0.0, |total, seconds| total + seconds);
    let mut table = format!(
        "slowest {what} ({} took {total:.0} s in all):\n",
        times.len()
    );
    let mut times = Vec::from_iter(times);
    times.sort_by(|a, b| b.1.total_cmp(&a.1));
    for (name, seconds) in times.iter().take(10) {
        writeln!(table, "{seconds:>7.1} s  {name}").expect("writing to a String cannot fail");
    }
    table
}

#[cfg(test)]
mod tests;
