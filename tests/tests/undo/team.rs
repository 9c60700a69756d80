//! The people and the helpers that the tests of undo share.

use nexus_tests::{Cli, Node};
use serde_json::Value;

/// The exit status of an undo that has conflicts, or that leaves some of the selected work.
pub(crate) const INCOMPLETE: i32 = 4;

/// An administrator, an agent and a person, each with a key of their own.
pub(crate) struct Team {
    pub(crate) lead: Cli,
    pub(crate) coder: Cli,
    pub(crate) ann: Cli,
    pub(crate) coder_key: String,
    pub(crate) ann_key: String,
}

impl Team {
    pub(crate) fn of(node: &Node<'_>) -> Self {
        let lead = node.cli();
        let coder_key = ok(&lead, "keys create coder --agent --rights read-write");
        let ann_key = ok(&lead, "keys create ann --rights read-write");
        Self {
            lead,
            coder: node.cli_with(&coder_key),
            ann: node.cli_with(&ann_key),
            coder_key,
            ann_key,
        }
    }
}

/// Runs a command whose arguments have no spaces, and returns its trimmed output.
#[track_caller]
pub(crate) fn ok(cli: &Cli, line: &str) -> String {
    cli.ok(line.split(' ')).trim().to_owned()
}

/// Runs a command with `--json`, checks its exit status, and returns its report.
#[track_caller]
pub(crate) fn report(cli: &Cli, line: &str, status: i32) -> Value {
    let output = cli.run(line.split(' ').chain(["--json"]));
    assert_eq!(output.status.code(), Some(status), "{line}: {output:?}");
    serde_json::from_slice(&output.stdout).expect("a report is one JSON object")
}

/// Returns one text field of each item that a command prints with `--json`.
#[track_caller]
pub(crate) fn column(cli: &Cli, line: &str, field: &str) -> Vec<String> {
    let value = |line: &str| {
        let item: Value = serde_json::from_str(line).expect("a line is a JSON object");
        item[field].as_str().expect("it is text").to_owned()
    };
    let printed = cli.ok(line.split(' ').chain(["--json"]));
    printed.lines().map(value).collect()
}

/// Runs each undo command that `printed` has in backticks, as a person would paste it.
#[track_caller]
pub(crate) fn paste_redo(cli: &Cli, printed: &str) {
    let quoted = printed.split('`').skip(1).step_by(2);
    let commands = Vec::from_iter(quoted.filter_map(|it| it.strip_prefix("nexus undo ")));
    assert!(!commands.is_empty(), "no redo command in: {printed}");
    for arguments in commands {
        ok(cli, &format!("undo {arguments}"));
    }
}
