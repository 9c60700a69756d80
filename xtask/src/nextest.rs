//! Runs nextest on the test programs of several cargo builds.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::builds::Build;
use crate::shell::{Cargo, output, run};
use crate::workspace::Workspace;

pub(crate) struct Nextest {
    program: PathBuf,
    /// The test programs that have been built, in nextest's format.
    binaries: Value,
    /// The files from which nextest reads `binaries` and the workspace's packages. Without the second,
    /// each invocation would take a second to resolve all dependencies.
    files: [PathBuf; 2],
}

impl Nextest {
    pub(crate) fn new(workspace: &Workspace) -> Result<Self> {
        let (folder, id) = (&workspace.target_directory, std::process::id());
        let nextest = Self {
            program: crate::setup::nextest()?,
            binaries: Value::Null,
            files: ["binaries", "packages"].map(|it| folder.join(format!("test-{it}-{id}.json"))),
        };
        write(&nextest.files[1], &Workspace::metadata()?)?;
        Ok(nextest)
    }

    /// Builds the test programs of `targets`. They replace any of the same name from another build.
    pub(crate) fn add(&mut self, cargo: Cargo, build: Build, targets: &str) -> Result<()> {
        let list =
            format!("nextest list --list-type binaries-only --message-format json {targets}");
        let listed = output(&self.program, cargo.words(&build.cargo(&list)))?;
        let listed = serde_json::from_str(&listed).context("could not read nextest's list")?;
        merge(&mut self.binaries, listed);
        write(&self.files[0], &self.binaries.to_string())
    }

    /// Returns the names of the tests that `filter` selects.
    pub(crate) fn list(&self, filter: &str) -> Result<Vec<String>> {
        if self.binaries.is_null() {
            return Ok(Vec::new());
        }
        let format = ["--message-format=oneline", "--color=never"];
        let listed = output("env", self.command("list", filter, &format))?;
        Ok(listed.lines().map(str::to_owned).collect())
    }

    /// Runs the tests that `filter` selects. `variables` are `NAME=value` pairs for their environment.
    pub(crate) fn run(&self, filter: &str, variables: Vec<String>, options: &[&str]) -> Result<()> {
        let command = self.command("run", filter, options);
        // The command line is too long for a message.
        run("env", variables.into_iter().chain(command))
            .ok()
            .context("nextest failed")
    }

    fn command(&self, action: &str, filter: &str, options: &[&str]) -> Vec<String> {
        let [binaries, packages] = self.files.each_ref().map(|it| it.display());
        let words = [
            self.program.display().to_string(),
            "nextest".to_owned(),
            action.to_owned(),
            format!("--binaries-metadata={binaries}"),
            format!("--cargo-metadata={packages}"),
            format!("--filterset={filter}"),
        ];
        words
            .into_iter()
            .chain(options.iter().map(|&it| it.to_owned()))
            .collect()
    }
}

fn write(file: &Path, text: &str) -> Result<()> {
    std::fs::write(file, text).with_context(|| format!("could not write {}", file.display()))
}

impl Drop for Nextest {
    fn drop(&mut self) {
        for file in &self.files {
            // The first file does not exist if nothing was built.
            let _ = std::fs::remove_file(file);
        }
    }
}

/// Merges `more` into `all`. Objects and arrays are combined, and any other value is replaced.
fn merge(all: &mut Value, more: Value) {
    match (all, more) {
        (Value::Object(all), Value::Object(more)) => {
            for (key, value) in more {
                merge(all.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(all), Value::Array(mut more)) => {
            more.retain(|value| !all.contains(value));
            all.append(&mut more);
        }
        (all, more) => *all = more,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn two_lists_of_test_programs_become_one() {
        let mut all = Value::Null;
        merge(&mut all, json!({"binaries": {"a": 1}, "paths": ["x", "y"]}));
        merge(&mut all, json!({"binaries": {"b": 2}, "paths": ["y", "z"]}));
        let expected = json!({"binaries": {"a": 1, "b": 2}, "paths": ["x", "y", "z"]});
        assert_eq!(all, expected);
    }
}
