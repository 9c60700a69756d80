//! Figures of the whole, beside their baselines.

use anyhow::Result;

use crate::rivals;
use crate::shell::{Cargo, run as command};

/// Builds the binaries and the benchmark for speed, then measures. The first argument may be the
/// one group to measure: `bench mount` is `bench --only mount`. A plain `bench permissions` goes on
/// to the engine and its rivals.
pub(crate) fn run(cargo: Cargo, arguments: &[String]) -> Result<()> {
    cargo.run("build --release -p nexus-node -p nexus-cli -p nexus-bench --features nexus-node/driver-raft,nexus-node/driver-postgres")?;
    let group = arguments.first().filter(|first| !first.starts_with('-'));
    if group.is_none_or(|group| group.contains("knowledge")) {
        crate::setup::models()?;
    }
    let only = group.map(|_| "--only".to_owned());
    command("target/release/nexus-bench", only.iter().chain(arguments))?;
    if arguments == ["permissions"] {
        rivals::measure(cargo)?;
    }
    Ok(())
}
