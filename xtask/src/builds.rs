//! The two builds that the tests use. They share every library except the node, its backends and two drivers,
//! so the second build adds only the optional drivers.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::shell::{BY_CLIPPY, Cargo, output};
use crate::workspace::{Package, Target, Workspace};

/// The programs that any end-to-end test may start.
pub(crate) const PROGRAMS: [&str; 2] = ["nexus", "nexus-node"];

/// The packages whose tests are part of both builds, because their features differ.
const IN_BOTH: [&str; 2] = ["nexus-driver-sql", "nexus-node"];

/// The packages whose tests are left out of the default build, because they need optional drivers.
/// `.config/nextest.toml` puts each into a group that has the full build.
const FULL_ONLY: &[&str] = &[
    "nexus-bench",
    "nexus-driver-azure",
    "nexus-driver-gcs",
    "nexus-driver-gdrive",
    "nexus-driver-kafka",
    "nexus-driver-models",
    "nexus-driver-nats",
    "nexus-driver-oidc",
    "nexus-driver-opendal",
    "nexus-driver-otlp",
    "nexus-driver-raft",
    "nexus-driver-redis",
    "nexus-driver-s3",
    "nexus-driver-tiered",
    "nexus-driver-wasm",
    "nexus-nemesis",
    "nexus-peers",
    "nexus-s3",
    "nexus-tenants",
    "nexus-test-model",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Build {
    /// The node has its default features.
    Default,
    /// The node has every driver and protocol.
    Full,
}

impl Build {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Full => "full",
        }
    }

    /// Returns whether this build compiles the tests and programs of `package`.
    pub(crate) fn has(self, package: &str) -> bool {
        IN_BOTH.contains(&package) || FULL_ONLY.contains(&package) == (self == Self::Full)
    }

    /// Returns the cargo options that select this build's features, whichever packages are added.
    fn features(self) -> &'static str {
        match self {
            Self::Default => "-p nexus-features",
            Self::Full => "-p nexus-features --features nexus-features/full",
        }
    }

    /// Returns the arguments that run a cargo `command` in this build.
    pub(crate) fn cargo(self, command: &str) -> String {
        // `CARGO_INCREMENTAL=1` overrides this setting.
        format!(
            "{command} {} {BY_CLIPPY} --config build.incremental=false",
            self.features()
        )
    }

    /// Returns the options that select all packages of this build.
    pub(crate) fn packages(self, workspace: &Workspace) -> String {
        let names = workspace.packages.iter().map(|package| &package.name);
        let names = names.filter(|name| self.has(name));
        Vec::from_iter(names.map(|name| format!("-p {name}"))).join(" ")
    }

    /// Returns the options that compile, and so lint, every target of this build.
    ///
    /// A program that no test starts is compiled only as a test harness if it has one. There its
    /// `main` is unreachable, so no code is generated for it.
    pub(crate) fn all_targets(self, workspace: &Workspace) -> String {
        let is_built = |(package, target): &(&Package, &Target)| match target.kind() {
            _ if !self.has(&package.name) => false,
            "bin" if package.is_released() || PROGRAMS.contains(&target.name.as_str()) => true,
            "bin" | "example" | "bench" | "test" => !target.test,
            _ => false,
        };
        let built = workspace.targets().filter(is_built);
        let options = Vec::from_iter(built.map(|(_, target)| target.option())).join(" ");
        format!("{} --tests {options}", self.packages(workspace))
    }

    /// Fails if the build has warnings, which cargo replays for targets that are already built. Denying
    /// warnings during the build itself would let one warning prevent the tests from running.
    pub(crate) fn deny_warnings(self, cargo: Cargo, workspace: &Workspace) -> Result<()> {
        let targets = self.all_targets(workspace);
        let arguments = self.cargo(&format!("build --quiet --message-format=json {targets}"));
        let mut warnings = BTreeSet::new();
        for line in output("cargo", cargo.words(&arguments))?.lines() {
            let message: serde_json::Value = serde_json::from_str(line)?;
            warnings.extend(message["message"]["rendered"].as_str().map(str::to_owned));
        }
        ensure!(warnings.is_empty(), "{}", String::from_iter(warnings));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
