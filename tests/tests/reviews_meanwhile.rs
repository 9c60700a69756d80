//! Tests proposals while their surroundings change: other reviewers, sub-agents and zones.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use nexus_tests::{Cli, Home};
use serde_json::{Value, json};

use crate::proposing::proposing_key;
use crate::sharing::{key, ok, refused};

#[track_caller]
fn all(cli: &Cli, script: &str) {
    for line in script.split("; ") {
        ok(cli, line);
    }
}

fn json_of(cli: &Cli, line: &str) -> Value {
    serde_json::from_str(&ok(cli, line)).unwrap()
}

/// Either zone may have the higher revisions.
#[test]
fn a_download_from_a_subzone_has_the_proposed_changes() {
    for (splits, busy) in [
        ("zones split /co/p", "/busy"),
        ("zones split /co/p", "/co/p/busy"),
        ("zones split /co; zones split /co/p", "/co/busy"),
        ("zones split /co; zones split /co/p", "/co/p/busy"),
    ] {
        let home = Home::new();
        let node = home.start();
        let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
        all(&admin, &format!("write -p /co/p/a old; {splits}"));
        let before = json_of(&admin, "write /co/p/a shared --json")["revision"].clone();
        for round in 0..40 {
            node.http().write(busy, round.to_string()).ok();
        }
        ok(&agent, "write /co/p/a proposed");
        let out = agent.folder().join("out");
        agent.ok(["cp", "-r", "nx:/co/p", out.to_str().unwrap()]);
        assert_eq!(std::fs::read_to_string(out.join("a")).unwrap(), "proposed");
        assert_eq!(ok(&agent, &format!("cat /co/p/a --at {before}")), "shared");
        assert_eq!(ok(&agent, "zones mounts"), ok(&admin, "zones mounts"));
        let removed = json_of(&agent, "rm /co/p/a --json")["revision"].clone();
        refused(
            &agent,
            &format!("cat /co/p/a --at {removed}"),
            "no such file",
        );
    }
}

fn id_of(agent: &Cli) -> String {
    let own = json_of(agent, "proposals status --json");
    own["id"].as_str().unwrap().to_owned()
}

#[test]
fn each_return_by_another_reviewer_must_be_seen_before_an_acceptance() {
    let home = Home::new();
    let node = home.start();
    let (admin, bob) = (node.cli(), node.cli_with(&key(&node, "bob")));
    let agent = node.cli_with(&proposing_key(&node, "coder"));
    ok(&agent, "write /f new");
    let (id, http) = (id_of(&agent), node.http());
    let [show, accept] = ["show", "accept"].map(|verb| format!("proposals {verb} {id}"));
    for _ in 0..2 {
        let seen = json_of(&admin, &format!("{show} --json"));
        ok(&bob, &format!("proposals return {id} -m wait"));
        refused(&admin, &accept, "sent back by user:bob");
        let only = json!([{"path": "/f", "digest": seen["review"]["entries"][0]["digest"]}]);
        for unwarned in [
            json!({"id": id, "reviewed": seen["review"]["token"]}),
            json!({"id": id, "only": only}),
        ] {
            let refusal = http.post("/api/v2/proposals/accept", &unwarned);
            assert!(refusal.text().contains("sent back by user:bob"));
        }
    }
    all(
        &admin,
        &format!("{show}; proposals return {id} -m mine; {accept}"),
    );
    assert_eq!(ok(&admin, "cat /f"), "new");
}

#[test]
fn the_revocation_of_a_sub_agent_is_reported_while_its_changes_wait() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    let secrets =
        ["writer", "reader"].map(|it| ok(&agent, &format!("delegate agent:{it} propose /")));
    let [writer, reader] = secrets.each_ref().map(|it| it.split('-').nth(1).unwrap());
    ok(&admin, "write /f old");
    ok(&node.cli_with(&secrets[0]), "rm /f");
    ok(&node.cli_with(&secrets[1]), "ls /");
    let id = id_of(&agent);
    let [show, accept] = ["show", "accept"].map(|verb| format!("proposals {verb} {id}"));
    ok(&admin, &format!("keys revoke {reader}"));
    assert!(!ok(&admin, &show).contains("revoked"));
    ok(&admin, &format!("keys revoke {writer}"));
    refused(&admin, &accept, writer);
    all(&admin, &format!("{show}; {accept}"));
    assert_eq!(ok(&admin, "ls /"), "");
    ok(&agent, "write /g new");
    assert!(!ok(&admin, &show).contains("revoked"));
}

#[test]
fn only_a_proposal_with_changes_in_a_directory_keeps_it_from_being_split() {
    for (splits, refusal) in [("sync", "new key"), ("zones split /co", "read-only")] {
        let home = Home::new();
        let node = home.start();
        let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
        all(
            &admin,
            &format!("write -p /co/p/a one; write -p /co/other/a one; {splits}"),
        );
        ok(&agent, "write /co/p/a two");
        let id = id_of(&agent);
        let accept = format!("proposals show {id}; proposals accept {id}");
        refused(&admin, "zones split /co/p", &id);

        all(&admin, "zones split /co/other; write /co/other/a later");
        assert_eq!(ok(&agent, "cat /co/other/a"), "later");
        refused(&agent, "write /co/other/a mine", refusal);
        all(&admin, &accept);
        assert_eq!(ok(&admin, "cat /co/p/a"), "two");
        assert_eq!(ok(&admin, "cat /co/other/a"), "later");
        ok(&admin, "zones split /co/p");
    }
}
