//! Real nodes in network namespaces, by the program in `tests/nemesis`.

use anyhow::Result;

use crate::shell::{Cargo, run as command};

/// Builds what is needed, and runs `what`: `cluster` or `nemesis`.
pub(crate) fn run(cargo: Cargo, what: &str, arguments: &[String]) -> Result<()> {
    // The node takes many minutes to build, which nobody should wait for who has one or wants help.
    let needs_no_node = |word: &String| word.starts_with("--program") || word == "--help";
    if !arguments.iter().any(needs_no_node) {
        cargo
            .run("build --release -p nexus-node -p nexus-cli --features nexus-node/driver-raft")?;
    }
    let locked = cargo.locked.then_some("--locked");
    let words = ["run", "--quiet", "-p", "nexus-nemesis"].into_iter();
    let words = words.chain(locked).chain(["--", what]);
    command("cargo", words.chain(arguments.iter().map(String::as_str)))
}
