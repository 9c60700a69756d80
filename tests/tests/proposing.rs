//! Tests the agent's side of proposals: what a key that can only propose sees, and what others do.

use nexus_tests::{Cli, Home, Node};
use serde_json::json;

use crate::automation::Receiver;
use crate::federation::mount_both;
use crate::sharing::{key, ok, refused};

const NOT_PROPOSED: &str = "can only propose";

pub(crate) fn proposing_key(node: &Node<'_>, name: &str) -> String {
    ok(
        &node.cli(),
        &format!("keys create {name} --agent --rights propose"),
    )
}

#[track_caller]
fn all(cli: &Cli, script: &str) {
    for line in script.split("; ") {
        ok(cli, line);
    }
}

/// Describes the tree by its names and contents.
fn tree(cli: &Cli) -> String {
    [ok(cli, "ls -R /"), ok(cli, "grep . /")].join("\n")
}

const START: &str = "write -p /co/a/f one; write /co/a/old old; write /co/g one; write /top top";
const WORK: &str = "write /co/a/f two; write -p /co/new/n new; mv /co/g /co/h; rm /co/a/old; \
    cp nx:/top nx:/co/a/copy; ln -s /co/a/f /link";

/// The oracle is a second node, on which the same commands take effect at once.
#[test]
fn an_agent_sees_the_tree_that_its_changes_would_make_and_others_see_none_of_it() {
    for splits in ["sync", "zones split /co; zones split /co/a"] {
        let (home, other) = (Home::new(), Home::new());
        let (node, plain) = (home.start(), other.start());
        let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
        all(&admin, &format!("{START}; {splits}"));
        let (before, agent) = (tree(&admin), node.cli_with(&secret));
        all(&agent, WORK);
        all(&plain.cli(), &format!("{START}; {WORK}"));
        assert_eq!(tree(&agent), tree(&plain.cli()));
        assert_eq!(ok(&agent, "cat /link"), "two");
        assert_eq!(tree(&admin), before);
        for line in ["log", "sessions", "workspaces forks /"] {
            let shown = ok(&admin, line);
            assert!(
                !shown.contains("proposal") && !shown.contains("/co/new"),
                "{shown}"
            );
        }
        let said = agent.fails(["cat", "/co/a/old"]);
        assert!(
            said.contains("/co/a/old") && !said.contains(".run-"),
            "{said}"
        );

        let meanwhile = "write /top changed; write /co/a/late late";
        all(&admin, meanwhile);
        all(&plain.cli(), meanwhile);
        node.kill();
        let node = home.start();
        assert_eq!(tree(&node.cli_with(&secret)), tree(&plain.cli()));
    }
}

#[test]
fn the_keys_that_an_agent_delegates_share_its_proposal_or_only_read() {
    let home = Home::new();
    let node = home.start();
    let ann = node.cli_with(&key(&node, "ann"));
    ok(&ann, "write -p /p/f one");
    let agent = node.cli_with(&ok(&ann, "delegate agent:coder propose /p"));
    let [helper, reader] = ["write", "read"]
        .map(|access| node.cli_with(&ok(&agent, &format!("delegate agent:sub {access} /p"))));
    ok(&helper, "write /p/f two");
    assert_eq!(ok(&agent, "cat /p/f"), "two");
    assert_eq!(ok(&ann, "cat /p/f"), "one");
    assert!(ok(&helper, "whoami").contains("rights  propose"));
    assert_eq!(ok(&ann, "delegate --list").matches("propose").count(), 2);
    refused(&reader, "write /p/f three", "lacks the rights");
    refused(&reader, "delegate agent:sub propose /p", "cannot exceed");
    refused(&agent, "write /outside x", "outside this key's prefix");
    refused(&agent, "snapshot create /p mine", NOT_PROPOSED);

    let other = node.cli_with(&ok(&ann, "delegate agent:coder propose /p"));
    assert_eq!(ok(&other, "cat /p/f"), "one");
}

#[test]
fn the_roles_and_quotas_of_the_origin_apply_as_they_are_now() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    all(
        &admin,
        "write -p /view/f one; restrict /view; share /view --with agent:coder",
    );
    all(&admin, "mkdir /small; quotas set /small --bytes 10");
    ok(&agent, "write /small/a 123456");
    refused(&agent, "write /small/b 123456", "quota");
    all(&agent, "rm /small/a; write /small/b 123456");
    refused(&agent, "write /view/f two", "your role");

    all(&admin, "write -p /later/pay high; restrict /later");
    refused(&agent, "cat /later/pay", "no such file");
    assert!(!ok(&agent, "ls /").contains("later"));
}

#[test]
fn other_zones_and_peers_can_be_read_but_not_changed() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    mount_both(&node, &peer);
    let admin = node.cli();
    let agent = node.cli_with(&ok(&admin, "delegate agent:coder propose /"));
    ok(&agent, "write /own x");
    for path in ["/local/f", "/remote/f"] {
        ok(&admin, &format!("write {path} needle"));
        assert_eq!(ok(&agent, &format!("cat {path}")), "needle");
        assert!(ok(&agent, "grep needle /").contains(path));
        refused(&agent, &format!("write {path} two"), NOT_PROPOSED);
        assert_eq!(ok(&admin, &format!("cat {path}")), "needle");
    }
}

#[test]
fn only_the_hooks_that_can_refuse_hear_of_a_proposed_change() {
    let (home, before, after) = (Home::new(), Receiver::start(), Receiver::start());
    let node = home.start_with(&[("NEXUS_OUTBOUND_HOSTS", "127.0.0.1")]);
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(
        &admin,
        &format!("hooks add b {} --before write", before.url),
    );
    ok(&admin, &format!("hooks add a {} --after write", after.url));
    ok(&admin, &format!("webhooks add w {}", after.url));
    ok(&node.cli_with(&secret), "write /draft needle");
    let asked = before.next().1;
    assert!(
        asked.contains("\"/draft\"") && !asked.contains(".run-"),
        "{asked}"
    );

    ok(&admin, "write /end x");
    for _ in 0..2 {
        let heard = after.next().1;
        assert!(heard.contains("/end"), "{heard}");
    }
    let search = json!({"query": "needle", "wait_ms": 30_000});
    let found = node
        .http()
        .with_key(&secret)
        .post("/api/v2/search", &search);
    assert!(
        found
            .ok()
            .text()
            .contains("proposed changes are not included")
    );
}
