//! What a node tells of itself: jobs, slow operations, traces, metrics and settings.

use nexus_tests::Cli;
use serde_json::Value;

mod jobs;
mod metrics;
mod slow;
mod system_files;
mod traces;

/// What a command answers with `--json`, a value for each line.
#[track_caller]
fn lines(cli: &Cli, command: &str) -> Vec<Value> {
    let said = cli.ok(["--json"].into_iter().chain(command.split(' ')));
    said.lines()
        .map(|line| line.parse().expect("it is JSON"))
        .collect()
}

/// A key that may change files, and no more.
fn writer(cli: &Cli) -> String {
    let key = cli.ok(["keys", "create", "writer", "--rights", "read-write"]);
    key.trim().to_owned()
}
