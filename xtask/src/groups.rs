//! The test groups, with what each needs and how long it may take. `.config/nextest.toml` assigns
//! each test to exactly one group.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;

use crate::builds::Build;
use crate::setup::tools::{self, Tool};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Group {
    /// Contracts, models, simulations, a real node and the command line
    Core,
    /// FUSE mounts and `nexus run`
    Mounts,
    /// Other programs and test suites, on mounts and in runs
    Programs,
    /// Raft, clusters on PostgreSQL, and sites
    Clusters,
    /// Other groups' tests again, below zone mounts, on a cluster and on PostgreSQL
    Deployments,
    /// Buckets, databases, brokers, file servers, sign-in and search models
    Services,
    /// The WebAssembly engine, and plugins that are built from source
    Plugins,
    /// The Python and TypeScript packages, S3 clients and generated clients
    Clients,
    /// The console in Chromium
    Browser,
}

impl Group {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }

    /// Returns the groups that use `build`. Those of the default build are what `cargo xtask test` runs.
    pub(crate) fn of(build: Build) -> Vec<Self> {
        Self::all().filter(|it| it.build() == build).collect()
    }

    pub(crate) fn build(self) -> Build {
        match self {
            Self::Core | Self::Mounts => Build::Default,
            _ => Build::Full,
        }
    }

    /// Returns how long the group's tests may take on two cores, without their build.
    pub(crate) fn budget(self) -> Duration {
        Duration::from_mins(match self {
            Self::Core => 6,
            Self::Clusters | Self::Services => 4,
            Self::Mounts | Self::Programs | Self::Browser => 3,
            Self::Deployments | Self::Plugins | Self::Clients => 2,
        })
    }

    /// Returns how many tests run at once. Many wait for a timeout, a server or an election, so
    /// this is more than there are cores.
    pub(crate) fn threads(self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        match self {
            Self::Clusters | Self::Services => 3 * cores,
            _ => 2 * cores,
        }
    }

    pub(crate) fn tools(self) -> Vec<Tool> {
        let tools = match self {
            Self::Plugins => return crate::plugins::tools(),
            Self::Core | Self::Mounts => tools::PREREQUISITES,
            Self::Programs => tools::FOR_PROGRAMS,
            Self::Clusters => tools::FOR_CLUSTERS,
            Self::Deployments => tools::FOR_DEPLOYMENTS,
            Self::Services => tools::FOR_SERVICES,
            Self::Clients => tools::FOR_CLIENTS,
            Self::Browser => tools::FOR_BROWSER,
        };
        tools.to_vec()
    }

    /// Returns the invocations of nextest that run the group.
    pub(crate) fn passes(self, is_wide: bool) -> Vec<Pass> {
        let filter = match self {
            Self::Deployments => return crate::deployments::passes(is_wide),
            Self::Core => "group(@global)".to_owned(),
            _ => format!("group({self})"),
        };
        vec![Pass {
            filter,
            place: None,
        }]
    }
}

impl fmt::Display for Group {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// One invocation of nextest.
pub(crate) struct Pass {
    pub(crate) filter: String,
    /// The value of `NEXUS_TEST_PLACE`, which `tests/src/places.rs` reads.
    pub(crate) place: Option<&'static str>,
}

/// Returns the tools of all these groups.
pub(crate) fn tools_of(groups: &[Group]) -> Vec<Tool> {
    let tools = groups.iter().flat_map(|group| group.tools());
    tools::PREREQUISITES.iter().copied().chain(tools).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The tests of a group that only nextest knows would never run.
    #[test]
    fn nextest_has_the_same_groups() {
        let config: toml::Table = include_str!("../../.config/nextest.toml").parse().unwrap();
        let theirs = config["test-groups"].as_table().unwrap().keys().cloned();
        let ours = Group::all().filter(|it| ![Group::Core, Group::Deployments].contains(it));
        assert_eq!(
            BTreeSet::from_iter(theirs),
            ours.map(|it| it.to_string()).collect()
        );
    }
}
