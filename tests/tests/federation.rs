//! Tests one tree over several zones and clusters.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use nexus_tests::{Cli, Node};

use crate::sharing::ok;

mod atomic;
mod bad_peers;
mod border;
mod commands;
mod crossing;
mod lifetime;
mod memories;
mod peers;
mod roots;
mod splitting;

/// Shares a directory of `owner` for editing, and mounts it at `at` on `joiner` as the peer `bob`.
#[track_caller]
pub(crate) fn share_and_join(owner: &Cli, directory: &str, joiner: &Cli, at: &str) {
    ok(owner, &format!("mkdir -p {directory}"));
    let invitation = ok(
        owner,
        &format!("zone share {directory} --peer alice --role editor"),
    );
    ok(joiner, &format!("zone join {invitation} {at} --peer bob"));
}

/// Mounts a new zone at `/local`, and a directory of `peer` at `/remote`. Returns both paths.
#[track_caller]
pub(crate) fn mount_both(node: &Node<'_>, peer: &Node<'_>) -> [&'static str; 2] {
    ok(&node.cli(), "zone create local --at /local");
    share_and_join(&peer.cli(), "/team/specs", &node.cli(), "/remote");
    ["/local", "/remote"]
}

/// Runs a command that must succeed, and returns its lines.
#[track_caller]
fn lines(cli: &Cli, line: &str) -> Vec<String> {
    ok(cli, line).lines().map(str::to_owned).collect()
}

/// Each test starts a cluster or two, so only `cargo xtask wide` runs all of them.
#[test]
fn mounts_work_between_the_members_of_a_cluster() {
    let tests = match nexus_tests::widened(1) {
        1 => "federation::crossing::history_locks_and_undo_cross memories::only_global",
        _ => "federation::",
    };
    let for_single_nodes = [
        "between_the_members",
        // An erasure in a cluster reports the Raft log as out of reach.
        "says_what_it_leaves_out",
        // A refusal on another member is in the audit trail of the mounted zone.
        "tags_are_found",
        // It restarts only one member with the key.
        "has_a_master_key",
        // It gets its revisions from a crash, after which only a single node skips numbers.
        "with_many_revisions",
        // These need a single node's data folder, hook programs or modes.
        "zone_format_11",
        "hooks_of_each_zone",
        "what_cannot_be_atomic",
    ];
    let skips = for_single_nodes
        .into_iter()
        .flat_map(|test| ["--skip", test]);
    nexus_tests::places::rerun_in_clusters(&Vec::from_iter(skips.chain(tests.split(' '))));
}
