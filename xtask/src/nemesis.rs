//! The commands that run real nodes in network namespaces, with the program in `tests/nemesis`.

use anyhow::Result;

use crate::shell::{Cargo, run as command};

/// Builds the required programs and runs the subcommand `what`.
pub(crate) fn run(cargo: Cargo, what: &str, arguments: &[String]) -> Result<()> {
    // Building the node takes many minutes, so skip it if the user supplies one or only wants help.
    let needs_no_node = |word: &String| word.starts_with("--program") || word == "--help";
    let builds_node = !arguments.iter().any(needs_no_node);
    if builds_node {
        let mut drivers = vec!["raft"];
        if what == "scale" || arguments.iter().any(|word| word.starts_with("--mode")) {
            drivers.extend(["postgres", "s3", "redis"]);
        }
        let features = drivers.iter().map(|it| format!("nexus-node/driver-{it}"));
        let features = Vec::from_iter(features).join(",");
        cargo.run(&format!(
            "build --release -p nexus-node -p nexus-cli --features {features}"
        ))?;
    }
    let locked = cargo.locked.then_some("--locked");
    let words = ["run", "--quiet", "-p", "nexus-nemesis"].into_iter();
    // The clients of a benchmark share the cores with the nodes, so they are optimised too.
    let release = (matches!(what, "scale" | "sites") && builds_node).then_some("--release");
    let words = words.chain(locked).chain(release).chain(["--", what]);
    command("cargo", words.chain(arguments.iter().map(String::as_str)))
}
