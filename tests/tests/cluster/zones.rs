//! Tests for zones other than the root zone in a cluster.

use std::process::Command;

use nexus_tests::{Cli, Cluster, Home, Polling, Process, Random, WAIT_MAX, binary, run};

use super::{ask, patiently};
use crate::automation::{enable, until};

/// Settings with which a zone is closed after a second, and the log says so.
pub(super) const QUICKLY_IDLE: [(&str, &str); 2] = [
    ("NEXUS_CLUSTER_ZONE_IDLE", "1s"),
    ("NEXUS_LOG_LEVEL", "info,nexus_server::zones=debug"),
];

fn zones_on_disk(cluster: &Cluster, node: usize) -> usize {
    std::fs::read_dir(cluster.home(node).data().join("zones"))
        .unwrap()
        .count()
}

/// One zone is created before the cluster is formed and another afterwards. Both survive the loss
/// of the first node, and destroying a zone removes it from every member.
#[test]
fn all_zones_outlive_the_node_that_they_began_on() {
    let (home, content) = (Home::new(), Random::new(4).content(2 << 20));
    let single = home.start();
    let own = single.cli().ok(["zone", "create", "old"]);
    single
        .http()
        .with_key(own.trim())
        .write("/f", content.clone())
        .ok();
    let key = single.key().to_owned();
    single.kill();

    let mut cluster = Cluster::founded_in(home, Some(&key));
    cluster.join(0);
    cluster.join(1);
    run(&mut cluster.command(2, &["transfer", &cluster.address(0)]));
    let cli = cluster.cli_at_any();
    cli.ok("zone create new --files 1 --storage 9MiB".split(' '));
    cli.ok("write /zone:new/f of-new".split(' '));
    cli.ok("quotas set /zone:new/ --bytes 7".split(' '));
    cluster.take(0).kill();

    let old = cluster.http(1).with_key(own.trim());
    assert!(ask(&old, "GET", "/api/v2/files/f", b"").ok().body == content);
    assert_eq!(cli.ok(["cat", "/zone:new/f"]), "of-new");
    let usage = cli.ok(["usage", "/zone:new/"]);
    assert!(usage.contains(" of 9.0 MiB"), "{usage}");
    assert!(usage.contains("6 B of 7 B"), "{usage}");
    assert!(
        cli.fails("write /zone:new/g more".split(' '))
            .contains("quota")
    );
    patiently(&cli, "zone destroy old --confirm old");
    cluster.start(0);
    cluster.wait_until_up_to_date(1, 0);
    let polling = Polling::by_process();
    while (0..3).any(|node| zones_on_disk(&cluster, node) != 1) {
        assert!(polling.pause(), "a destroyed zone stays");
        cluster.wait_until_up_to_date(1, 0);
    }

    for node in [1, 2] {
        run(&mut cluster.command(0, &["remove", &cluster.address(node)]));
        cluster.take(node).kill();
    }
    assert_eq!(cli.ok(["cat", "/zone:new/f"]), "of-new");
}

#[test]
fn backups_of_zones_make_a_cluster_without_those_that_have_none() {
    let home = Home::new();
    let single = home.start();
    let old = single.cli();
    old.ok("write /f kept".split(' '));
    old.ok("zone create other".split(' '));
    let own = old.ok("zone create saved".split(' '));
    old.ok("write /zone:saved/f too".split(' '));
    old.ok("--zone saved zone export saved.nxz --secrets".split(' '));
    old.ok("zone export backup.nxz --secrets".split(' '));

    let mut cluster = Cluster::of(1);
    let new = cluster.add(Home::new());
    let mut init = cluster.command(
        new,
        &["init", "--restored", "--address", &cluster.address(new)],
    );
    let too_early = init.output().unwrap();
    assert!(String::from_utf8_lossy(&too_early.stderr).contains("import-zone"));
    let import = |line: &str| {
        let mut command = Command::new(binary("nexus-node"));
        command
            .current_dir(old.folder())
            .arg("import-zone")
            .args(line.split(' '));
        command.arg("--data").arg(cluster.home(new).data());
        command
    };
    let unlisted = import("saved.nxz --zone saved").output().unwrap();
    assert!(String::from_utf8_lossy(&unlisted.stderr).contains("first import a root zone archive"));
    run(&mut import("backup.nxz"));
    run(&mut import("saved.nxz --zone saved"));
    assert!(
        !import("saved.nxz --zone other")
            .output()
            .unwrap()
            .status
            .success()
    );
    assert!(run(&mut init).contains("the zone other is not in this backup"));

    cluster.start(new);
    let url = cluster.url();
    let url = url.rsplit(',').next().unwrap();
    let cli = Cli::new(&format!("{url},"), single.key());
    assert_eq!(cli.ok(["cat", "/f"]), "kept");
    assert_eq!(Cli::new(url, own.trim()).ok(["cat", "/f"]), "too");
    cli.ok("zone create other".split(' '));
    let misplaced = Cli::new(&format!("{url}/zone:other,{url}"), single.key());
    assert!(misplaced.fails(["ls", "/"]).contains("after the last node"));
}

#[test]
fn a_zone_that_nobody_uses_is_closed_and_one_that_is_watched_is_not() {
    let mut cluster = Cluster::of(1);
    cluster.take(0).kill();
    cluster.start_with(0, &QUICKLY_IDLE);
    let cli = cluster.cli(0);
    patiently(&cli, "zone create watched");
    cli.ok("mkdir /followed".split(' '));
    cli.ok("zones split /followed".split(' '));
    let text = "on: { files: { paths: '/followed/*' } }\nsteps: [{ copy: { to: /copies/ } }]";
    enable(&cli, "/.nexus/workflows/copy.yaml", text);
    let follow = |name: &str| {
        cli.ok(["write", &format!("/zone:followed/{name}"), "x"]);
        until(&cli, &format!("cat /copies/{name}"), |it| it == "x");
    };
    let closings = |zone| {
        let log = cluster.process(0).log();
        log.lines()
            .filter(|line| line.contains("closed an idle zone") && line.contains(zone))
            .count()
    };
    let before_following = closings("followed");
    follow("first");
    let watch = Process::start(&mut cli.command("--zone watched watch --after 0".split(' ')));
    cli.ok("write /zone:watched/first text".split(' '));
    watch.wait_for_line("the write", WAIT_MAX, |line| line.find("/first"));
    let before = closings("watched");
    cli.ok("zone create unused --files 1".split(' '));
    cli.ok("write /zone:unused/f text".split(' '));
    let is_closed = |line: &str| line.find("closed an idle zone").and(line.find("unused"));
    cluster
        .process(0)
        .wait_for_line("the closing", WAIT_MAX, is_closed);
    Polling::by_request().until("the followed zone closes", || {
        closings("followed") > before_following
    });
    follow("second");
    assert_eq!(closings("watched"), before);
    assert_eq!(cli.ok(["cat", "/zone:unused/f"]), "text");
    assert!(
        cli.fails("write /zone:unused/g more".split(' '))
            .contains("quota")
    );
    let data = cluster.home(0).data();
    assert!(
        cli.ok([
            "cluster",
            "status",
            "--json",
            "--data",
            data.to_str().unwrap()
        ])
        .contains("\"leader\"")
    );
}
