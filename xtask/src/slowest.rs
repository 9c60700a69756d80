//! Reports the crates and tests that took longest in `ci`, so that developers notice when they get
//! slower.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::shell::root;
use crate::workspace::Workspace;

/// The path of nextest's report, as configured in `.config/nextest.toml`.
const TEST_REPORT: &str = "target/nextest/default/junit.xml";

/// Durations in seconds, by the name of a crate or test.
type Times = BTreeMap<String, f64>;

/// Removes the previous test report, which would otherwise be read if nextest failed to start.
pub(crate) fn forget_tests() -> Result<()> {
    let report = root().join(TEST_REPORT);
    if report.exists() {
        std::fs::remove_file(report).context("could not remove the last report of nextest")?;
    }
    Ok(())
}

/// Prints the ten slowest crates of the last build with `--timings`, and the ten slowest tests.
pub(crate) fn print(workspace: &Workspace) -> Result<()> {
    let timings = workspace
        .target_directory
        .join("cargo-timings/cargo-timing.html");
    let crates = crates(&read(&timings)?).context("could not read cargo's timings")?;
    print!("{}", ten_slowest("crates, with their tests", crates));
    let tests = tests(&read(&root().join(TEST_REPORT))?);
    let tests = tests.context("could not read nextest's report")?;
    print!("{}", ten_slowest("tests", tests));
    Ok(())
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

fn tests(junit: &str) -> Option<Times> {
    let test = |element: &str| {
        let attribute = |name: &str| {
            let (_, rest) = element.split_once(&format!(" {name}=\""))?;
            rest.split('"').next()
        };
        let name = format!("{} {}", attribute("classname")?, attribute("name")?);
        Some((name, attribute("time")?.parse().ok()?))
    };
    junit.split("<testcase").skip(1).map(test).collect()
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
