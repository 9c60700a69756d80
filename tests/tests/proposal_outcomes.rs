//! Tests what a refused acceptance says, and when a proposal is closed.

use nexus_tests::{Cli, Home};
use serde_json::json;

use crate::proposing::proposing_key;
use crate::sharing::ok;

#[track_caller]
fn all(cli: &Cli, script: &str) {
    for line in script.split("; ") {
        ok(cli, line);
    }
}

fn id_of(secret: &str) -> &str {
    secret.split('-').nth(1).expect("a key has an id")
}

#[test]
fn a_refusal_speaks_of_other_zones_only_if_one_was_merged() {
    for (splits, work, expected) in [
        ("sync", "write /co/f two", "one"),
        ("zones split /co", "ls /co", "one"),
        ("zones split /co", "write /co/f two", "two"),
    ] {
        let home = Home::new();
        let node = home.start();
        let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
        let (agent, id) = (node.cli_with(&secret), id_of(&secret));
        all(&admin, "mkdir /small; quotas set /small --bytes 10");
        all(&admin, &format!("write -p /co/f one; {splits}"));
        all(&agent, &format!("write /small/a 123456; {work}"));
        all(
            &admin,
            &format!("write /small/b 123456; proposals show {id}"),
        );
        let said = admin.fails(["proposals", "accept", id]);
        assert!(said.contains("quota"), "{said}");
        assert_eq!(ok(&admin, "cat /co/f"), expected);
        for words in ["have been merged", "may have been applied"] {
            assert_eq!(said.contains(words), expected == "two", "{said}");
        }
    }
}

#[test]
fn a_refusal_names_the_changed_files_of_subzones_by_their_whole_paths() {
    for splits in ["zones split /p/sub", "zones split /p; zones split /p/sub"] {
        let home = Home::new();
        let node = home.start();
        let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
        let (agent, id) = (node.cli_with(&secret), id_of(&secret));
        all(&admin, &format!("mkdir -p /p/sub; {splits}"));
        let write = |content: &str| {
            for path in ["/p/sub/a, b", "/p/sub/race"] {
                agent.ok(["write", path, content]);
            }
        };
        write("one");
        let request = json!({"id": id});
        let shown = node.http().post("/api/v2/proposals/review", &request);
        let shown = shown.ok().json();
        write("two");
        let token = shown["review"]["token"].as_str().expect("it has a token");
        let said = admin.fails(["proposals", "accept", id, "--reviewed", token]);
        assert!(said.contains("changed: /p/sub/a, b, /p/sub/race"), "{said}");
    }
}

#[test]
fn a_proposal_in_one_zone_can_remove_a_restricted_directory_beside_other_changes() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    let (agent, id) = (node.cli_with(&secret), id_of(&secret));
    all(
        &admin,
        "write -p /hr/pay one; restrict /hr; share /hr --with agent:coder --as owner",
    );
    all(&agent, "rm -r /hr; write /new x");
    all(
        &admin,
        &format!("proposals show {id}; proposals accept {id}"),
    );
    assert_eq!(ok(&admin, "ls /"), "new");
}

/// A split first closes proposals as the periodic sweep does, and then names those that are still open.
#[test]
fn an_empty_proposal_is_closed_with_its_key_and_one_with_changes_is_not() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    ok(&admin, "write -p /co/f one");
    let secrets = ["gone", "waiting", "idle"].map(|name| proposing_key(&node, name));
    for secret in &secrets {
        ok(&node.cli_with(secret), "write /draft new");
    }
    let [gone, waiting, idle] = secrets.each_ref().map(|it| id_of(it));
    all(
        &admin,
        &format!("proposals reject {gone} --force; proposals reject {idle} --force"),
    );
    all(
        &admin,
        &format!("keys revoke {gone}; keys revoke {waiting}"),
    );
    let split = admin.run(["zones", "split", "/co"]);
    let said = String::from_utf8_lossy(&split.stderr);
    let are_open = [gone, waiting, idle].map(|id| said.contains(id));
    assert_eq!(are_open, [false, true, true], "{said}");
    all(
        &admin,
        &format!("proposals show {waiting}; proposals accept {waiting}"),
    );
    assert_eq!(ok(&admin, "cat /draft"), "new");
}

#[test]
fn theirs_is_suggested_only_where_it_resolves_the_conflicts() {
    for (restriction, can_win) in [("sync", true), ("restrict /p/hr", false)] {
        let home = Home::new();
        let node = home.start();
        let admin = node.cli();
        all(&admin, &format!("write -p /p/hr/pay one; {restriction}"));
        all(&admin, "fork /p /f; write /f/hr/pay two");
        let secret = ok(&admin, "delegate agent:coder propose /p");
        ok(&node.cli_with(&secret), "write /p/hr/pay two");
        ok(&admin, "rm -r /p/hr");
        let shown = admin.run(["proposals", "show", id_of(&secret)]).stderr;
        for said in [shown, admin.run(["merge", "/f"]).stdout] {
            let said = String::from_utf8_lossy(&said);
            assert_eq!(said.contains("--strategy theirs"), can_win, "{said}");
            assert_eq!(said.contains("cannot win"), !can_win, "{said}");
        }
        let merged = admin.run(["merge", "/f", "--strategy", "theirs"]);
        assert_eq!(merged.status.success(), can_win);
    }
}
