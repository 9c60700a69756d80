//! Runs the existing Python client, `nexus-fs-python`, unmodified against a real node.

use std::path::Path;
use std::process::Command;

use nexus_tests::{Home, Node, Process, WAIT_MAX, python_with_client, run};

/// Returns a Python whose client connects to `node` as its administrator.
fn python_for(node: &Node<'_>) -> Command {
    let mut python = Command::new(python_with_client());
    python
        .env("NEXUS_URL", node.url())
        .env("NEXUS_API_KEY", node.key())
        // The first script compiles the client and its libraries for all the others.
        .env_remove("PYTHONDONTWRITEBYTECODE");
    python
}

/// Runs a script from `tests/python` against a new node. If the script fails, the test shows its
/// output.
#[track_caller]
fn passes(script: &str) {
    passes_on(&Home::new().start(), script);
}

#[track_caller]
pub(crate) fn passes_on(node: &Node<'_>, script: &str) {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("python");
    let mut python = python_for(node);
    python.arg(scripts.join(script));
    Process::start(&mut python).wait_for_line("that all is well", WAIT_MAX, |line| {
        (line == "all checks passed").then_some(())
    });
}

/// The Python client can read, write and edit files.
#[test]
fn files_are_read_written_and_edited() {
    passes("files.py");
}

#[test]
fn directories_are_made_listed_and_searched() {
    passes("tree.py");
}

#[test]
fn versions_are_listed_read_and_brought_back() {
    passes("versions.py");
}

/// Errors are raised as the client's own exception types.
#[test]
fn errors_arrive_as_the_exceptions_of_the_client() {
    passes("errors.py");
}

/// Every argument of every method of the client is honoured or refused by name.
#[test]
fn no_argument_of_the_client_is_ignored() {
    passes("parameters.py");
}

#[test]
fn keys_are_made_changed_and_revoked() {
    passes("keys.py");
}

#[test]
fn permissions_shares_and_agents_work() {
    passes("permissions.py");
}

#[test]
fn the_asynchronous_client_does_the_same() {
    passes("asynchronous.py");
}

/// Every method of the client is served, or is refused with an alternative that the manual lists.
#[test]
fn what_is_not_supported_says_so() {
    passes("unsupported.py");
}

#[test]
fn workspaces_are_registered_and_their_snapshots_restored() {
    passes("workspaces.py");
}

#[test]
fn search_memories_trajectories_playbooks_and_skills_work() {
    passes("knowledge.py");
}

/// The examples in the documents work as they stand there.
#[test]
fn the_examples_of_the_documents_work() {
    let home = Home::new();
    let node = home.start();
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides/programs.md");
    let page = std::fs::read_to_string(page).expect("it can be read");
    let examples = page.split("```python\n").skip(1);
    let examples = examples.filter_map(|rest| Some(rest.split_once("```")?.0));
    let said = examples.map(|example| run(python_for(&node).args(["-c", example])));
    let said: Vec<String> = said.map(|output| output.trim().to_owned()).collect();
    assert_eq!(said, ["call Bob", "b'call Ada'"]);
}
