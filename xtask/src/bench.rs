//! The `bench` command, which runs the end-to-end benchmarks and their baselines.

use anyhow::Result;

use crate::setup::{Setup, tools};
use crate::shell::{Cargo, run as command};
use crate::{Options, nemesis, rivals};

/// Builds the programs and the benchmark in release mode, and runs the benchmark. The first
/// argument may name a single group: `bench mount` means `bench --only mount`. With no other
/// arguments, `bench permissions` also benchmarks the permission engine against other engines.
/// `bench peers` runs the program in `tests/peers` instead, `bench tenants` and `bench queue` the one in
/// `tests/tenants`, and `bench scaling` and `bench sites` the one in `tests/nemesis`. With no other arguments,
/// `bench cluster` ends with `bench scaling`.
pub(crate) fn run(global: Options, arguments: &[String]) -> Result<()> {
    let cargo = global.cargo();
    match arguments {
        [first, options @ ..] if first == "peers" => return peers(cargo, options),
        [first, options @ ..] if first == "tenants" => return tenants(cargo, "bench", options),
        [first, options @ ..] if first == "queue" => return tenants(cargo, "queue", options),
        [first, options @ ..] if first == "sites" => return nemesis::run(cargo, "sites", options),
        [first, options @ ..] if first == "scaling" => {
            return nemesis::run(cargo, "scale", options);
        }
        [first] if first == "console" => {
            build_unless_given(cargo, &["--node"], &[])?;
            return crate::console::measure(global);
        }
        _ => {}
    }
    cargo.run("build --release -p nexus-node -p nexus-cli -p nexus-bench --features nexus-node/s3-gateway,nexus-node/driver-raft,nexus-node/driver-postgres")?;
    let group = arguments.first().filter(|first| !first.starts_with('-'));
    if group.is_none_or(|group| group.contains("knowledge")) {
        crate::setup::models()?;
    }
    if group.is_none_or(|group| group.contains("run")) {
        Setup::start(tools::QUICK_AGENTS, global)?.finish()?;
    }
    if group.is_none_or(|group| group.contains("plugins")) {
        crate::plugins::install_and_build(global)?;
    }
    let only = group.map(|_| "--only".to_owned());
    command("target/release/nexus-bench", only.iter().chain(arguments))?;
    if arguments == ["permissions"] {
        rivals::measure(cargo)?;
    }
    if arguments == ["cluster"] {
        nemesis::run(cargo, "scale", &[])?;
    }
    Ok(())
}

/// Compares Nexus with JuiceFS, MinIO and etcd.
fn peers(cargo: Cargo, options: &[String]) -> Result<()> {
    build_unless_given(cargo, &["--node", "--nexus"], options)?;
    let words = cargo.words("run --quiet -p nexus-peers").chain(["--"]);
    command("cargo", words.chain(options.iter().map(String::as_str)))
}

/// Runs the subcommand `what` of the program in `tests/tenants`.
pub(crate) fn tenants(cargo: Cargo, what: &str, options: &[String]) -> Result<()> {
    build_unless_given(cargo, &["--node"], options)?;
    let words = cargo
        .words("run --quiet -p nexus-tenants")
        .chain(["--", what]);
    command("cargo", words.chain(options.iter().map(String::as_str)))
}

/// Building Nexus takes many minutes, so skip it if the user supplies it or only wants help.
fn build_unless_given(cargo: Cargo, programs: &[&str], options: &[String]) -> Result<()> {
    let has = |name: &str| {
        options
            .iter()
            .any(|word| word.split('=').next() == Some(name))
    };
    if programs.iter().copied().all(has) || has("--help") || has("-h") {
        return Ok(());
    }
    cargo.run("build --release -p nexus-node -p nexus-cli --features nexus-node/s3-gateway,nexus-node/driver-raft,nexus-node/driver-postgres")
}
