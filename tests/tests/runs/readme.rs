//! Runs the blocks of the README that use `nexus run`. The `tour` module runs the other blocks.

use nexus_tests::run;

use super::Desk;
use crate::tour::{Checkout, ReadmeBlocks};

#[test]
fn the_readme_stages_changes_and_keeps_only_the_chosen_file() {
    let checkout = Checkout::create();
    let output = run(&mut checkout.bash(&ReadmeBlocks::read().with_runs.concat().repeat(2)));

    let folder = checkout.folder();
    assert!(
        output.contains("from-agent.txt") && !folder.join("from-agent.txt").exists(),
        "the agent's file is staged but not applied: {output}"
    );
    assert!(folder.join("TODO.md").exists(), "{output}");
    assert!(folder.join("docs/guides/run.md").exists(), "{output}");
}

#[test]
fn the_demo_shows_a_change_and_leaves_nothing_behind() {
    let desk = Desk::with("git init -q; echo Hello > README.md");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../xtask/demo.sh");
    desk.sh(&format!(
        r#"before=$(tree .)
        shown=$(sh '{script}' "$(dirname "$(command -v nexus)")" .)
        has "$shown" '+An agent was here.'
        same "$(tree .)" "$before"
        same "$(nexus run list | grep -c demo-)" 0"#
    ));
}
