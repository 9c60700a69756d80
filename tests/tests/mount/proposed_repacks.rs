//! Tests that one side's `git gc` never silently loses the other side's commits. The oracle is git.

use nexus_tests::{Home, Polling, sh};

use super::remote::Remote;
use crate::proposing::proposing_key;
use crate::sharing::{ok, refused};

const START: &str = "git init -q -b main --template= p; cd p; git config maintenance.auto false
    git config user.name x; git config user.email x@example.com
    seq 9 > a; seq 8 > b; git add .; git commit -qm one";
const AGENT: &str = "echo x >> a; git commit -qam agent";
const BOB: &str = "echo y >> b; git commit -qam bob";
const UNREACHABLE: &str = "git commit-tree -p main -m old 'main^{tree}' > old";
const REVIVE: &str = "git branch revived $(cat old)";
const LOG: &str = "cd p; git fsck >&2 || echo broken; git log --all --format=%s | sort";

/// Runs the scripts, accepts the proposal, and expects a sound repository with these commits.
fn accept(before: &str, agent: &str, bob: &str, repair: &str, commits: &str) {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    let shared = Remote::mount(node.cli());
    sh(shared.root(), &format!("{START}; {before}"));
    let proposing = Remote::mount(node.cli_with(&secret));
    sh(proposing.root(), &format!("cd p; {agent}"));
    sh(shared.root(), &format!("cd p; {bob}"));
    // This request makes the proposal follow, if it can.
    ok(&node.cli_with(&secret), "ls /p");

    let listed = ok(&admin, "proposals");
    let id = listed.split(' ').next().expect("a proposal is listed");
    ok(&admin, &format!("proposals show {id} --strategy theirs"));
    let theirs = format!("proposals accept {id} --strategy theirs");
    refused(&admin, &theirs, "conflict");
    ok(&admin, &format!("proposals show {id} --strategy ours"));
    let ours = format!("--json proposals accept {id} --strategy ours");
    let result = ok(&admin, &ours);
    assert!(result.contains("`git fsck`"), "{result}");
    Polling::by_process().until("git finds the commits", || {
        sh(shared.root(), &format!("({repair}) >&2 || :; {LOG}")) == commits
    });
}

#[test]
fn a_packed_branch_overrides_no_commit_and_is_not_overridden() {
    let agent_packs = format!("{AGENT}; git gc -q");
    let bob_packs = format!("{BOB}; git gc -q");
    for (before, agent, bob) in [
        ("git gc -q", AGENT, bob_packs.as_str()),
        ("git gc -q", agent_packs.as_str(), BOB),
        (":", agent_packs.as_str(), bob_packs.as_str()),
    ] {
        accept(before, agent, bob, ":", "agent\nbob\none");
    }
}

#[test]
fn a_proposal_prunes_no_object_that_a_later_branch_needs() {
    accept(UNREACHABLE, "git prune", REVIVE, ":", "old\none");
}

#[test]
fn a_proposed_branch_whose_commit_was_pruned_comes_with_a_warning() {
    let repair = "cd p; git update-ref -d refs/heads/nexus/$(cut -c-12 old)";
    accept(UNREACHABLE, REVIVE, "git prune", repair, "one");
}

#[test]
fn a_merge_of_a_fork_overrides_no_packed_branch() {
    let home = Home::new();
    let node = home.start();
    let (cli, shared) = (node.cli(), Remote::mount(node.cli()));
    sh(shared.root(), &format!("{START}; git gc -q"));
    ok(&cli, "fork /p /try");
    sh(shared.root(), &format!("cd try; {AGENT}"));
    sh(shared.root(), &format!("cd p; {BOB}; git gc -q"));
    cli.fails(["merge", "/try", "--strategy", "theirs"]);
    ok(&cli, "merge /try --strategy ours");
    let hash = sh(shared.root(), "git -C try rev-parse main");
    let name = format!("git -C p branch -f theirs {hash} >&2 || :; {LOG}");
    Polling::by_process().until("git finds both commits", || {
        sh(shared.root(), &name) == "agent\nbob\none"
    });
}
