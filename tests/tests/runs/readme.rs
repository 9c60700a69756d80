//! Runs the blocks of the README that use `nexus run`. The `tour` module runs the other blocks.

use nexus_tests::run;

use crate::tour::{Checkout, ReadmeBlocks};

#[test]
fn the_readme_stages_changes_and_keeps_only_the_chosen_file() {
    let checkout = Checkout::create();
    let output = run(&mut checkout.bash(&ReadmeBlocks::read().with_runs.concat()));

    let folder = checkout.folder();
    assert!(
        output.contains("from-agent.txt") && !folder.join("from-agent.txt").exists(),
        "the agent's file is staged but not applied: {output}"
    );
    assert!(folder.join("TODO.md").exists(), "{output}");
    assert!(folder.join("docs/guides/run.md").exists(), "{output}");
}
