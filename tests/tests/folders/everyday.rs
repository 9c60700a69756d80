//! Cloning, pushing, pulling, undoing, proposing and watching.

use std::os::unix::fs::MetadataExt;

use nexus_tests::{Polling, Process};

use super::*;

#[test]
fn a_push_is_one_session_and_its_undo_arrives_at_the_next_pull() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("a", "one\n"), ("d/b", "two\n"), ("c", "three\n")]);
    let before = on_node(&http);
    let dry = Local::empty();
    assert_eq!(dry.ok(&cli, "clone -n /p").paths("pulled").len(), 4);
    assert!(!dry.root.exists());

    let local = Local::of(&cli);
    assert_eq!(local.files(), before);
    local.sh("echo more >> a; chmod +x a; rm -r d; mkdir empty; ln -s a link; seq 300000 > large");
    let revision = http.revision();
    assert_eq!(local.ok(&cli, "status").paths("pushed").len(), 6);
    local.ok(&cli, "push --dry-run");
    local.ok(&cli, "pull");
    assert_eq!(http.revision(), revision);

    let said = cli.ok(["folder", "push", local.root.to_str().unwrap()]);
    assert_eq!(on_node(&http), local.files());
    let other = Local::of(&cli);
    other.sh("test -x a; test ! -x c; test $(readlink link) = a");
    assert_eq!(other.files(), local.files());

    let (_, undo) = said.split_once("undo the push: nexus ").expect(&said);
    nexus(&cli, undo.trim());
    local.ok(&cli, "pull");
    assert_eq!(local.files(), before);
    local.sh("test ! -x a; test ! -L link");
}

#[test]
fn versions_that_cannot_be_merged_are_both_kept() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("t.txt", "x\n"), ("gone", "1"), ("edited", "2")]);
    let local = Local::of(&cli);
    local.sh("echo mine > t.txt; rm gone; printf mine > edited");
    put(&node, &[("t.txt", "theirs\n"), ("gone", "theirs")]);
    http.remove("/p/edited").ok();

    let conflicts = ["edited", "gone", "t.txt"];
    assert_eq!(local.ends(&cli, "status", 4).paths("conflicts"), conflicts);
    assert_eq!(local.ends(&cli, "sync", 4).paths("conflicts"), conflicts);
    let files = on_node(&http);
    assert_eq!(files, local.files());
    let contents: Vec<&str> = files.values().map(String::as_str).collect();
    assert_eq!(contents, ["mine", "theirs", "mine\n", "theirs\n"]);
    local.ok(&cli, "sync");
}

/// Returns the number of gRPC requests that the node has handled.
fn requests(http: &Http) -> u64 {
    let metrics = http.get("/metrics").ok().text();
    let lines = metrics.lines();
    let counts = lines.filter(|line| line.starts_with("nexus_requests_total{door=\"grpc\""));
    counts
        .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
        .sum()
}

/// A clone does not need a request for each file. An idle pass asks for changes, checks in two
/// requests that the history is the same, and writes no state.
#[test]
fn an_idle_pass_makes_three_requests() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &many("d", 200));
    let local = Local::of(&cli);
    assert!(requests(&http) < 40);
    assert_eq!(local.files().len(), 201);

    // The first passes may hash the files that were as new as the clone.
    let inode = || {
        let state = local.root.join(".nexus-folder/state");
        fs::metadata(state).unwrap().ino()
    };
    local.ok(&cli, "sync");
    local.ok(&cli, "sync");
    http.write("/elsewhere", "x").ok();
    let (asked, stored) = (requests(&http), inode());
    local.ok(&cli, "sync");
    assert_eq!((requests(&http), inode()), (asked + 3, stored));
}

#[test]
fn a_proposal_converges_after_its_acceptance_and_its_rejection() {
    let home = Home::new();
    let node = home.start();
    let (admin, http) = (node.cli(), node.http());
    put(&node, &[("a", "old\n"), ("b", "other\n")]);
    let key = nexus(&admin, "keys create coder --agent --rights propose");
    let agent = node.cli_with(&key);
    let local = Local::of(&agent);

    local.sh("echo accepted > a");
    let pushed = local.ok(&agent, "push");
    let id = pushed.report["proposal"].as_str().unwrap();
    assert_eq!(on_node(&http)["a"], "old\n");
    assert!(local.ok(&agent, "sync").paths("pulled").is_empty());
    nexus(&admin, &format!("proposals show {id}"));
    nexus(&admin, &format!("proposals accept {id}"));
    put(&node, &[("b", "meanwhile\n")]);
    local.ok(&agent, "sync");
    assert_eq!(on_node(&http)["a"], "accepted\n");
    assert_eq!(local.files(), on_node(&http));

    local.sh("echo rejected > a; echo new > c");
    let output = agent.run(["folder", "push", local.root.to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("wait in the proposal"));
    nexus(&admin, &format!("proposals reject {id} --force"));
    assert!(local.ok(&agent, "sync").report["trash"].is_string());
    assert_eq!(local.files(), on_node(&http));
    for work in ["rejected\n", "new\n"] {
        assert!(local.trash().contains(&work.to_owned()));
    }
}

/// The watch also holds the lock, and finds a burst of changes without needing an event for each.
#[test]
fn a_watch_follows_both_sides() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    put(&node, &[("a", "one\n")]);
    let local = Local::of(&cli);
    let watch = Process::start(&mut local.command(&cli, "sync --watch"));

    put(&node, &many("burst", 60));
    let has_all = || (0..60).all(|it| local.root.join(format!("burst/{it}")).exists());
    Polling::by_request().until("the folder has the files", has_all);
    assert!(local.ends(&cli, "sync", 4).said.contains("another nexus"));
    local.ok(&cli, "status");
    local.sh("echo two > a");
    Polling::by_request().until("the node has the edit", || {
        http.read("/p/a").text() == "two\n"
    });
    watch.kill();
    local.ok(&cli, "sync");
    assert_eq!(local.files(), on_node(&http));
}
