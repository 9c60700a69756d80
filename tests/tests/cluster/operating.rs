//! Tests what an operator relies on: probes, the repair of damaged replicas, background work after a
//! failover, and administration from another machine.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use nexus_tests::{Cli, Cluster, Home, Polling, WAIT_MAX, run, sh};

use super::{patiently, read, write};
use crate::automation::enable;

#[track_caller]
fn wait_for_metric(cluster: &Cluster, node: usize, line: &str) {
    let scraped = || cluster.http(node).get("/metrics").ok().text();
    Polling::by_request().until(line, || scraped().contains(&format!("\nnexus_{line}")));
}

#[test]
fn each_member_answers_probes_for_itself_also_without_a_quorum() {
    let mut cluster = Cluster::of(2);
    let witness = cluster.join_with(0, &["--witness"]);
    for node in 0..3 {
        Polling::by_request().until("readiness", || {
            cluster.http(node).get("/ready").status == 200
        });
        wait_for_metric(&cluster, node, "cluster_voters 3");
        wait_for_metric(&cluster, node, "disk_free_bytes");
        wait_for_metric(&cluster, node, "metastore_bytes");
        wait_for_metric(&cluster, node, "objects_unflushed_bytes");
    }
    wait_for_metric(&cluster, witness, "cluster_is_leader 0");
    cluster.take(1).kill();
    wait_for_metric(&cluster, 0, "cluster_members_unreachable 1");

    cluster.take(witness).kill();
    cluster.wait_for_status(0, "no leader");
    wait_for_metric(&cluster, 0, "cluster_has_leader 0");
    cluster.http(0).get("/health").ok();
    let ready = cluster.http(0).get("/ready");
    assert!(ready.status == 503 && ready.text().contains("cannot reach a leader"));
}

/// Overwrites the start of every page but the first, in place.
fn damage(path: &Path) {
    let Ok(file) = File::options().write(true).open(path) else {
        // It has been replaced already.
        return;
    };
    for page in (4096..file.metadata().unwrap().len()).step_by(4096) {
        file.write_all_at(b"XXXXXXXX", page + 4).unwrap();
    }
}

#[test]
fn a_check_finds_damage_below_the_cache_of_a_member_that_serves_the_zone() {
    let cluster = Cluster::of(2);
    let cli = cluster.cli_at_any();
    patiently(&cli, "zone create team");
    cli.ok(["write", "/zone:team/plan", "grow"]);
    for node in [1, 0] {
        assert_eq!(patiently(&cluster.cli(node), "cat /zone:team/plan"), "grow");
        let data = cluster.home(node).data();
        let file = data.join(
            sh(
                &data,
                "find zones -name metastore.redb -o -name 'state-*.redb'",
            )
            .trim(),
        );
        let has_logged = |words| cluster.process(node).log().contains(words);
        let passes = || {
            cluster
                .command(node, &["check"])
                .output()
                .unwrap()
                .status
                .success()
        };
        // A checkpoint may replace the damaged pages before the check reads them.
        Polling::by_process().until("the damage is found", || {
            damage(&file);
            _ = passes();
            has_logged("replica is damaged")
        });
        Polling::by_process().until("it is rebuilt", || {
            passes() && has_logged("rebuilt a damaged")
        });
    }
    assert_eq!(patiently(&cli, "cat /zone:team/plan"), "grow");
}

#[test]
fn damaged_replicas_are_rebuilt_from_the_other_members() {
    let mut cluster = Cluster::of(3);
    let cli = cluster.cli_at_any();
    patiently(&cli, "zone create team");
    cli.ok(["write", "/zone:team/plan", "grow"]);
    write(&cluster, 0, "/a", b"root");
    assert!(cluster.take(0).terminate().success());
    let data = cluster.home(0).data();
    let files = sh(&data, "find . -name metastore.redb -o -name 'state-*.redb'");
    assert_eq!(files.lines().count(), 2);
    files.lines().for_each(|name| damage(&data.join(name)));
    cluster.start(0);
    cli.ok(["write", "/zone:team/more", "text"]);
    let rebuilt = || {
        cluster
            .process(0)
            .log()
            .matches("rebuilt a damaged replica")
            .count()
    };
    Polling::by_process().until("both are rebuilt", || rebuilt() == 2);
    let succeeds = |words: &[&str]| cluster.command(1, words).output().unwrap().status.success();
    Polling::by_process().until("it leads", || succeeds(&["transfer", &cluster.address(0)]));
    assert_eq!(cli.ok(["cat", "/zone:team/plan"]), "grow");
    assert_eq!(read(&cluster, 0, "/a"), b"root");
    Polling::by_process().until("the members agree", || succeeds(&["check"]));
}

#[test]
fn a_new_leader_opens_the_zones_that_have_work_and_no_others() {
    const TICK: &str =
        "on: {every: 1s}\nsteps:\n  - write: {path: /ticks, content: x, append: true}";
    let mut cluster = Cluster::of(1);
    cluster.take(0).kill();
    cluster.start_with(0, &super::zones::QUICKLY_IDLE);
    let cli = cluster.cli(0);
    let keys = ["busy", "idle"].map(|name| patiently(&cli, &format!("zone create {name}")));
    let closings = || {
        cluster
            .process(0)
            .log()
            .matches("closed an idle zone")
            .count()
    };
    Polling::by_process().until("both are closed", || closings() >= 2);
    enable(
        &Cli::new(&cluster.url(), keys[0].trim()),
        "/.nexus/workflows/tick.yaml",
        TICK,
    );
    cluster.take(0).kill();
    cluster.start(0);
    // The list opens no zone, and has the usage of those that are open.
    let bytes = |at: usize| {
        super::ask(&cluster.http(0), "GET", "/api/v2/zones", b"").json()[at]["bytes"].as_u64()
    };
    Polling::by_process().until("the zone is open", || bytes(0).is_some());
    let before = bytes(0);
    Polling::by_process().until("the schedule runs", || bytes(0) > before);
    assert_eq!(bytes(1), None);
}

#[test]
fn an_administrators_key_manages_the_members_from_any_machine() {
    let mut cluster = Cluster::of(2);
    let cli = cluster.cli_at_any();
    let (token, new) = (
        cli.ok(["cluster", "invite", "--valid", "5m"]),
        cluster.add(Home::new()),
    );
    run(&mut cluster.command(new, &["join", "--address", &cluster.address(new), &token]));
    cluster.start(new);
    cluster.wait_until_up_to_date(0, new);
    assert_eq!(cli.ok(["cluster", "status"]).matches(":12027").count(), 3);

    let elsewhere = Cli::new("http://127.0.0.1:1", cluster.key());
    elsewhere.ok(["cluster", "status", "-q", "--url", &cluster.url()]);

    let others = [
        cli.ok("zone create team".split(' ')),
        cli.ok("keys create ann --rights read-write".split(' ')),
    ];
    for key in others {
        let refusal = Cli::new(&cluster.url(), key.trim()).fails(["cluster", "invite"]);
        assert!(
            refusal.contains("only administrators of the root zone"),
            "{refusal}"
        );
    }
    assert!(
        cli.fails(["cluster", "drain", "nobody"])
            .contains("no member has this id")
    );

    cli.ok(["cluster", "transfer", &cluster.address(new)]);
    let left = cli.ok(["cluster", "remove", &cluster.address(new), "--json"]);
    assert_eq!(left.matches("\"address\"").count(), 2, "{left}");
}

#[test]
fn a_wiped_member_does_not_start_as_a_single_node() {
    let mut cluster = Cluster::of(1);
    cluster.take(0).kill();
    std::fs::remove_dir_all(cluster.home(0).data()).unwrap();
    let said = cluster.home(0).launch(&[]).wait_for_last_words(WAIT_MAX);
    assert!(said.contains("belonged to a cluster member"), "{said}");
    sh(cluster.home(0).folder(), "rm .*.cluster-member");
    drop(cluster.home(0).start());
}
