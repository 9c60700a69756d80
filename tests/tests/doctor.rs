//! Tests that `nexus doctor` finds risky states, and that the commands it prints fix them.

use std::process::Command;

use nexus_tests::{Cli, Cluster, Home, Polling, run};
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

/// Waits until one check reports a problem with these words.
#[track_caller]
pub(crate) fn wait_for_risk(cli: &Cli, check: &str, words: &str) {
    let polling = Polling::by_process();
    loop {
        let found = risks(cli, "personal,retention,settings");
        if found
            .iter()
            .any(|it| it["check"] == check && it["problem"].to_string().contains(words))
        {
            return;
        }
        assert!(polling.pause(), "{found:?}");
    }
}

#[test]
fn doctor_names_a_lost_master_key_and_a_full_disk() {
    let home = Home::new();
    let (file, [old, new]) = (
        home.folder().join("master"),
        ["a", "b"].map(|it| it.repeat(32)),
    );
    let setting = format!("file:{}", file.display());
    let start = |keys: &str, reserve: &str| {
        std::fs::write(&file, keys).unwrap();
        home.start_with(&[
            ("NEXUS_MASTER_KEY", &setting),
            ("NEXUS_DISK_RESERVE", reserve),
            ("NEXUS_OUTBOUND_HOSTS", "127.0.0.1"),
        ])
    };
    let node = start(&old, "1MiB");
    let tenant = ok(&node.cli(), "zones create acme");
    ok(&node.cli(), "s3 credentials");
    ok(
        &node.cli(),
        &format!("webhooks add news {}/health", node.url()),
    );
    assert!(node.stop().success());

    let node = start(&new, "1000000GiB");
    wait_for_risk(&node.cli(), "credentials", "S3 credentials");
    wait_for_risk(&node.cli(), "credentials", "These webhooks");
    wait_for_risk(&node.cli(), "disk", "is full");
    let metrics = node.http().get("/metrics").ok().text();
    assert!(
        metrics.contains("\nnexus_health_problems ")
            && !metrics.contains("\nnexus_health_problems 0")
    );
    let of_tenant = node
        .http()
        .with_key(&tenant)
        .get("/api/v2/problems")
        .ok()
        .json();
    assert!(
        of_tenant
            .as_array()
            .unwrap()
            .iter()
            .all(|it| it["zone"] == "acme"),
        "{of_tenant}"
    );
    node.kill();

    let node = start(&format!("{new}\n{old}"), "1MiB");
    let agent = ok(&node.cli(), "keys create watcher --agent --rights admin");
    ok(&node.cli_with(&agent), "doctor --skip backup,retention");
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
fn doctor_names_each_member_that_is_down_or_lacks_cluster_required() {
    let mut cluster = Cluster::of(3);
    for (node, setting) in [
        (1, ("NEXUS_CLUSTER_REQUIRED", "true")),
        (2, ("NEXUS_METASTORE", "raft")),
    ] {
        cluster.take(node).kill();
        cluster.start_with(node, &[setting]);
        cluster.wait_until_up_to_date(0, node);
    }
    let found = risks(
        &cluster.cli_at_any(),
        "personal,retention,backup,cluster,disk",
    );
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

    cluster.take(2).kill();
    wait_for_risk(
        &cluster.cli(0),
        "cluster",
        &format!("{} is down", cluster.address(2)),
    );
    cluster.take(1).kill();
    // The command would wait half a minute for a leader before it showed this.
    Polling::by_request().until("the lost quorum is blamed on the cluster", || {
        let answer = cluster.http(0).get("/api/v2/problems");
        answer.status == 503 && answer.json()["error"]["context"]["component"] == "cluster"
    });
}
