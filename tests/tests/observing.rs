//! Tests a node's observability features: jobs, the slow operation log, traces, metrics and
//! settings.

use nexus_tests::Cli;
use serde_json::Value;

mod jobs;
mod metrics;
mod slow;
mod system_files;
mod traces;

/// Runs a command with `--json` and returns one value for each line of its output.
#[track_caller]
fn lines(cli: &Cli, command: &str) -> Vec<Value> {
    let said = cli.ok(["--json"].into_iter().chain(command.split(' ')));
    said.lines()
        .map(|line| line.parse().expect("it is JSON"))
        .collect()
}

/// Creates a read-write key that has no admin rights.
fn writer(cli: &Cli) -> String {
    let key = cli.ok(["keys", "create", "writer", "--rights", "read-write"]);
    key.trim().to_owned()
}
