//! Tests that nodes free space and find damage without being asked.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::fs;

use nexus_tests::{Cli, Cluster, Home, Polling, Random};
use serde_json::Value;

/// Waits for an automatic job of this task in this state.
fn job(cli: &Cli, task: &str, state: &str) -> Value {
    let mut found = None;
    Polling::by_process().until("an automatic job", || {
        let listed = cli.ok(["--json", "jobs", "list"]);
        let mut jobs = listed
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap());
        found = jobs
            .find(|job| job["automatic"] == true && job["task"] == task && job["state"] == state);
        found.is_some()
    });
    found.unwrap()
}

fn assert_retention_frees_space(cli: &Cli) {
    cli.ok(["retention", "set", "/**", "--max-versions", "1"]);
    cli.ok_with_input(["write", "/a"], &Random::new(1).content(20_000));
    cli.ok_with_input(["write", "/a"], &Random::new(2).content(30_000));
    assert_eq!(job(cli, "gc", "succeeded")["progress"]["bytes"], 20_000);
    cli.ok(["verify"]);
}

/// The contents that retention releases are deleted, and a scrub names the file of a damaged one.
#[test]
fn a_node_collects_and_scrubs_by_itself() {
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_RETENTION_EVERY", "1s")]);
    assert_retention_frees_space(&node.cli());
    assert!(node.stop().success());

    damage(&home.data().join("objects"));
    let node = home.start_with(&[
        ("NEXUS_HOUSEKEEPING_EVERY", "1s"),
        ("NEXUS_SCRUB_EVERY", "1s"),
    ]);
    let scrub = job(&node.cli(), "scrub", "failed");
    assert!(
        scrub["problems"][0].as_str().unwrap().starts_with("/a"),
        "{scrub}"
    );
    let metrics = node.http().get("/metrics").text();
    let mut lines = metrics.lines();
    let problems = lines.find_map(|line| line.strip_prefix("nexus_scrub_problems_total "));
    assert!(problems.is_some_and(|count| count != "0"), "{metrics}");
    assert!(node.stop().success());

    let node = home.start();
    let cli = node.cli();
    crate::doctor::wait_for_risk(&cli, "data", "found damage");
    cli.ok(["erase", "--yes", "/a"]);
    // A scrub that the restart has interrupted may still report the file.
    Polling::by_process().until("the damage is forgotten", || {
        cli.run(["verify"]).status.success() && crate::doctor::risks(&cli, "backup").is_empty()
    });
}

/// Overwrites the blob of `/a`.
fn damage(folder: &std::path::Path) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            damage(&path);
        } else if path.metadata().unwrap().len() == 30_000 {
            fs::write(path, [0; 30_000]).unwrap();
        }
    }
}

#[test]
fn a_cluster_collects_by_itself() {
    let mut cluster = Cluster::of(1);
    cluster.take(0).kill();
    cluster.start_with(0, &[("NEXUS_RETENTION_EVERY", "1s")]);
    assert_retention_frees_space(&cluster.cli(0));
}
