//! Tests that `nexus doctor` finds risky states, and that the commands it prints fix them.

use std::process::Command;

use nexus_tests::{Cli, Cluster, Home, run};
use serde_json::Value;

use crate::sharing::{key, ok, refused};
use crate::tour::path_with_binaries;

/// Runs `nexus doctor` without the checks in `skip` and returns the risks that it found. Asserts
/// that the command fails exactly when it finds a risk.
pub(crate) fn risks(cli: &Cli, skip: &str) -> Vec<Value> {
    let output = cli.run(["doctor", "--json", "--skip", skip]);
    let found = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let found: Vec<Value> = found.map(|risk| risk.expect("it prints JSON")).collect();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        output.status.code(),
        Some(i32::from(!found.is_empty())),
        "{said}"
    );
    found
}

#[test]
fn the_commands_that_doctor_prints_mend_what_it_finds() {
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_PERSONAL_DIRECTORIES", "open")]);
    let [hana, eve] = ["o'hana", "eve"].map(|name| key(&node, name));
    ok(&node.cli_with(&hana), "remember my salary is high");
    // Store a trajectory and a delegated agent's memory where earlier versions of Nexus stored
    // them.
    ok(
        &node.cli_with(&hana),
        "write -p /trajectories/old.jsonl salary",
    );
    let agent = ok(
        &node.cli_with(&hana),
        "delegate agent:helper write / --for 1h",
    );
    let agent = node.http().with_key(&agent);
    agent.write("/probe", "").ok();
    let actor = agent.get("/api/v2/stat?path=/probe").json()["owner"].clone();
    let name = actor
        .as_str()
        .and_then(|actor| actor.strip_prefix("agent:"));
    let memory = format!("/memories/agents/{}/a.md", name.expect("it is an agent"));
    agent.write(&memory, "salary").ok();
    ok(&node.cli(), "zone create acme");
    let settings = risks(&node.cli(), "personal,retention,backup");
    assert!(
        settings[0]["fix"]
            .to_string()
            .contains("personal_directories")
    );
    assert!(node.stop().success());

    let node = home.start();
    let (hana, eve) = (node.cli_with(&hana), node.cli_with(&eve));
    ok(&eve, "grep salary /memories");
    refused(&eve, "doctor", "use an admin key");
    let found = risks(&node.cli(), "settings");
    let checks: Vec<_> = found.iter().map(|risk| &risk["check"]).collect();
    assert_eq!(
        checks,
        [
            "personal",
            "personal",
            "personal",
            "retention",
            "retention",
            "backup"
        ]
    );
    for risk in &found {
        let mut shell = Command::new("bash");
        shell
            .env("PATH", path_with_binaries())
            .env("HOME", home.folder());
        shell
            .env("NEXUS_URL", node.url())
            .env("NEXUS_API_KEY", node.key());
        let fix = risk["fix"].as_str().expect("it is text");
        run(shell.current_dir(home.folder()).args(["-ec", fix]));
    }
    assert_eq!(ok(&node.cli(), "doctor"), "0 risks found");
    eve.fails(["grep", "salary", "/"]);
    assert_eq!(ok(&hana, "grep -l salary /").lines().count(), 3);
}

#[test]
fn doctor_names_each_member_without_cluster_required() {
    let mut cluster = Cluster::of(3);
    for (node, setting) in [
        (1, ("NEXUS_CLUSTER_REQUIRED", "true")),
        (2, ("NEXUS_METASTORE", "raft")),
    ] {
        cluster.take(node).kill();
        cluster.start_with(node, &[setting]);
        cluster.wait_until_up_to_date(0, node);
    }
    let found = risks(&cluster.cli_at_any(), "personal,retention,backup");
    let [risk] = &found[..] else {
        panic!("{found:?}")
    };
    assert!(
        risk["problem"].to_string().contains(&cluster.doors(0)),
        "{risk}"
    );
    assert!(
        risk["fix"].to_string().contains("cluster.required = true"),
        "{risk}"
    );
}
