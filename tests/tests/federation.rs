//! Tests one tree over several zones and clusters.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use nexus_tests::{Cli, Node};

use crate::sharing::ok;

mod atomic;
mod bad_peers;
mod border;
mod commands;
mod crossing;
mod differential;
mod events;
mod forks;
mod history;
mod hooks_and_watches;
mod knowledge;
mod lifetime;
mod limits;
mod memories;
mod moves;
mod one_tree;
mod peers;
mod removal;
mod roots;
mod snapshots;
mod split_in_use;
mod splitting;
mod subzones;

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

/// Runs commands that must succeed, and that are separated by semicolons.
#[track_caller]
fn all(cli: &Cli, script: &str) {
    for line in script.split("; ") {
        ok(cli, line);
    }
}
