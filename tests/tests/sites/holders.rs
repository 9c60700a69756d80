//! Tests of sites whose zones are in PostgreSQL, and of the replacement of a lost holder.

use std::fs;
use std::path::PathBuf;

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::{Cluster, Home, Polling, Process, Sites, run};

use super::clusters::{exchange, placed_on, read_at};
use super::replicas::{assert_has, await_status, ok, patiently, read, write};
use crate::buckets::{CREDENTIALS, S3};

/// Returns the folders of the replicas that a node has.
fn replicas(home: &Home) -> Vec<PathBuf> {
    let folders = fs::read_dir(home.data().join("zones")).into_iter();
    let folders = folders.flatten().flatten().map(|it| it.path());
    folders
        .filter(|it| it.join("cluster/log.redb").exists())
        .collect()
}

#[track_caller]
fn await_no_replica(home: &Home) {
    Polling::by_process().until("the replica is discarded", || replicas(home).is_empty());
}

/// Lets the single node join a new zone of the cluster, which it reaches through one member.
#[track_caller]
fn share(cluster: &Cluster, through: usize, sites: &Sites, zone: &str, text: &str) {
    let (cli, url) = (cluster.cli(through), cluster.doors(through));
    ok(&cli, &format!("zones create {zone} --at /{zone}"));
    let path = format!("/{zone}/old");
    cluster.http(through).write(&path, text).ok();
    let line = format!("zones share /{zone} --replica --public-url http://{url}");
    let join = format!("zones join {} /{zone} --replica", ok(&cli, &line));
    ok(&sites.cli(0), &join);
}

/// With two sites, each lost holder takes the quorum with it. The cluster's contents are in a bucket.
#[test]
fn two_sites_on_databases_outlast_their_holders() {
    let servers = [PostgresServer::start(), PostgresServer::start()];
    let urls = servers.each_ref().map(|it| it.uri("nexus"));
    let s3 = S3::start();
    let bucket = s3.uri("cluster");
    let own = [
        ("NEXUS_CLUSTER_REPLACE_AFTER", "2s"),
        ("NEXUS_OBJECT_STORE", &*bucket),
        ("NEXUS_OBJECT_RECOVERY_WINDOW", "off"),
    ];
    let settings = [&CREDENTIALS[..], &own].concat();
    let has_key = |part: &str| s3.keys().iter().any(|key| key.contains(part));
    let mut cluster = Cluster::site_on_database(&urls[0], 2, &settings);
    let stores = [
        ("NEXUS_METASTORE", &*urls[1]),
        ("NEXUS_OBJECT_STORE", "postgresql:"),
    ];
    let mut sites = Sites::start_with(1, &stores);
    let large = "too large for an inode\n".repeat(20_000);
    share(&cluster, 1, &sites, "team", &large);
    assert_eq!(placed_on(&cluster, 1, 1), 0);
    exchange(&cluster, &[0, 1], &sites, "shared");

    Polling::by_process().until("the holder has uploaded", || has_key("/replica/packs/"));
    cluster.take(0).kill();
    assert_eq!(read_at(&cluster, 1, "/team/out"), "shared 1");
    assert_eq!(placed_on(&cluster, 1, 1), 1);
    cluster.start_with(0, &settings);
    await_no_replica(cluster.home(0));
    exchange(&cluster, &[0, 1], &sites, "replaced");

    let before = replicas(sites.home(0));
    sites.restart(0);
    exchange(&cluster, &[0], &sites, "restarted");
    assert_eq!(replicas(sites.home(0)), before);
    sites.kill(0);
    fs::remove_dir_all(sites.home(0).data()).expect("the folder should be removable");
    sites.restart(0);
    assert_eq!(read(&sites, 0, "/team/out"), "restarted 0");
    let status = await_status(&sites, 0, "leader");
    assert_eq!(status["copies"].as_array().map(Vec::len), Some(2));

    ok(&cluster.cli(0), "zones consistency team eventual");
    await_no_replica(cluster.home(1));
    await_no_replica(sites.home(0));
    Polling::by_process().until("both prefixes are deleted", || !has_key("/replica/"));
    write(&sites, 0, "/team/new", "eventual");
    sites.settle("team");

    share(&cluster, 0, &sites, "fast", "kept");
    ok(&cluster.cli(0), "zones consistency fast async");
    ok(&sites.cli(0), "zones leave fast");
    assert_eq!(sites.status("fast", 0)["mode"], "strong");
    assert_eq!(read(&sites, 0, "/fast/old"), "kept");

    cluster.take(1).kill();
    assert_eq!(read_at(&cluster, 0, "/team/new"), "eventual");
    assert_eq!(read_at(&cluster, 0, "/team/old"), large);
    assert_eq!(read(&sites, 0, "/team/old"), large);
    for cli in [cluster.cli(0), sites.cli(0)] {
        assert_has(&ok(&cli, "--zone team verify"), "all is well");
    }
}

/// The old holder keeps its copy while the other site is down, and then gives up its vote.
#[test]
fn a_running_holder_is_removed_once_the_other_site_has_replaced_it() {
    let (cluster, mut sites) = (Cluster::site_of(2), Sites::start(1));
    let holder = cluster.leader(0);
    let other = 1 - holder;
    share(&cluster, other, &sites, "team", "kept");
    assert_eq!(placed_on(&cluster, other, 1), holder);

    sites.kill(0);
    let _removing =
        Process::start(&mut cluster.command(other, &["remove", &cluster.address(holder)]));
    Polling::by_process().until("the status names the obstacle", || {
        let status = cluster.http(other).get("/api/v2/sites?zone=team");
        status.text().contains("no other site has admitted")
    });
    let placement = cluster.http(other).get("/api/v2/cluster/placement");
    assert_has(&placement.text(), "is replacing this site's replica");
    assert_eq!(replicas(cluster.home(holder)).len(), 1);

    sites.restart(0);
    Polling::by_process().until("the holder is no member", || {
        !run(&mut cluster.command(other, &["status"])).contains(&cluster.address(holder))
    });
    assert_eq!(read_at(&cluster, other, "/team/old"), "kept");
    exchange(&cluster, &[other], &sites, "replaced");
}

/// Without another site, nothing replaces the holder.
#[test]
fn a_cluster_leaves_with_an_empty_zone_only_once_its_lost_holder_is_removed() {
    let (mut cluster, mut sites) = (Cluster::site_of(3), Sites::start(1));
    share(&cluster, 0, &sites, "team", "lost");
    let holder = placed_on(&cluster, 0, 1);
    let other = usize::from(holder == 0);
    let cli = cluster.cli(other);
    sites.kill(0);
    cluster.take(holder).kill();
    patiently(|| cluster.http(other).write("/ready", "yes")).ok();

    let leave = || "zones leave team --force".split(' ');
    assert_has(&cli.fails(leave()), "nexus cluster remove");
    let _removing =
        Process::start(&mut cluster.command(other, &["remove", &cluster.address(holder)]));
    Polling::by_process().until("the site has left", || cli.run(leave()).status.success());
    assert!(!ok(&cli, "--zone team ls /").contains("old"));
    ok(&cli, "zones unmount /team");
    ok(&cli, "zones destroy team --confirm team");
}
