//! Tests of strong zones whose sites keep their contents in buckets.

use nexus_testkit::faults::{Fault, FaultyLink};
use nexus_tests::{Cluster, Http, Polling, Random, Sites, sh};
use tokio::runtime::Runtime;

use super::replicas::{assert_has, await_status, ok, patiently};
use crate::buckets::{CREDENTIALS, S3, uri};

/// Returns a content that is stored as one uncompressed blob, and can be found by its name.
fn content(name: &str) -> Vec<u8> {
    let noise = Random::new(7).content(20_000);
    [format!("<the file {name}>").as_bytes(), &noise[..]].concat()
}

#[track_caller]
fn write(http: &Http, name: &str) {
    patiently(|| http.write(&format!("/team/{name}"), content(name))).ok();
}

#[track_caller]
fn assert_reads(http: &Http, names: &[&str]) {
    for name in names {
        let answer = patiently(|| http.read(&format!("/team/{name}"))).ok();
        assert!(answer.body == content(name), "{name} differs");
    }
}

/// Returns whether a pack whose key contains `folder` shows a file's content.
fn has(s3: &S3, folder: &str, name: &str) -> bool {
    let text = format!("<the file {name}>");
    let is_pack = |key: &String| key.contains(folder) && key.contains("/packs/");
    let mut packs = s3.keys().into_iter().filter(is_pack);
    packs.any(|key| s3.stored(&key).contains(&text))
}

#[track_caller]
fn await_uploads(s3: &S3, folder: &str, names: &[&str]) {
    Polling::by_process().until("the bucket has the contents", || {
        names.iter().all(|name| has(s3, folder, name))
    });
}

/// One site has a bucket, one an encrypted bucket, and one only its disk.
#[test]
fn each_site_keeps_its_own_bucket_and_outlasts_its_outage() {
    let (s3, runtime) = (S3::start(), Runtime::new().expect("there is a thread"));
    let link = runtime.block_on(FaultyLink::to(s3.server.address));
    let plain = uri(link.address(), "plain");
    let secret = format!("{}&client_encryption=true", s3.uri("secret"));
    let master_key = "5a".repeat(32);
    let first = [("NEXUS_OBJECT_STORE", &*plain)];
    let second = [
        ("NEXUS_OBJECT_STORE", &*secret),
        ("NEXUS_MASTER_KEY", "env:SITE_KEY"),
        ("SITE_KEY", &*master_key),
    ];
    let mut sites = Sites::start_with(3, &CREDENTIALS);
    sites.restart_with(0, &first);
    sites.restart_with(1, &second);
    sites.create("team", "strong");
    write(&sites.node(0).http(), "old");
    for site in 1..3 {
        sites.join("team", site, &[]);
    }
    write(&sites.node(2).http(), "new");
    await_uploads(&s3, "plain/zones/team-", &["old", "new"]);
    Polling::by_process().until("the second site has uploaded", || {
        let is_pack = |key: &String| key.starts_with("secret/") && key.contains("/packs/");
        s3.keys().iter().any(is_pack)
    });
    assert!(!has(&s3, "secret/", "old"));

    link.choose(|_| Fault::Refused {
        status: 403,
        retry_after: None,
    });
    write(&sites.node(0).http(), "during");
    let problems = sites.status("team", 0)["problems"].to_string();
    assert_has(&problems, "cannot reach its bucket");
    let refusal = sites
        .cli(1)
        .fails("zones consistency team eventual".split(' '));
    assert_has(&refusal, "cannot reach its bucket");
    await_status(&sites, 0, "uploads to its bucket fail");
    write(&sites.node(1).http(), "later");
    let all = ["old", "new", "during", "later"];
    for site in 0..3 {
        assert_reads(&sites.node(site).http(), &all);
    }
    sites.kill(0);
    link.heal();
    sites.restart_with(0, &first);
    await_uploads(&s3, "plain/zones/team-", &all);
    assert_reads(&sites.node(0).http(), &all);
    ok(&sites.cli(0), "backup --check");

    for mode in ["eventual", "strong"] {
        ok(&sites.cli(1), &format!("zones consistency team {mode}"));
    }
    ok(&sites.cli(0), "zones leave team");
    sites.kill(0);
    sh(&sites.home(0).data(), "rm -r zones/*/bucket-cache");
    sites.restart_with(0, &first);
    for site in 0..3 {
        assert_reads(&sites.node(site).http(), &all);
    }
    assert_has(&ok(&sites.cli(0), "--zone team verify"), "all is well");
}

/// The holder moves its copy into a prefix of its own, and deletes that when the cluster leaves.
#[test]
fn a_cluster_keeps_its_replica_in_its_bucket() {
    let (s3, mut cluster, sites) = (S3::start(), Cluster::site_of(1), Sites::start(1));
    let store = s3.uri("cluster");
    let settings = [&CREDENTIALS[..], &[("NEXUS_OBJECT_STORE", &*store)]].concat();
    cluster.take(0).kill();
    cluster.start_with(0, &settings);
    let (http, cli) = (cluster.http(0), cluster.cli(0));
    patiently(|| http.write("/ready", "yes")).ok();
    ok(&cli, "zones create team --at /team");
    write(&http, "old");
    let share = format!(
        "zones share /team --replica --public-url http://{}",
        cluster.doors(0)
    );
    let join = format!("zones join {} /team --replica", ok(&cli, &share));
    ok(&sites.cli(0), &join);
    write(&sites.node(0).http(), "new");
    let all = ["old", "new"];
    await_uploads(&s3, "/replica/", &all);
    assert_reads(&sites.node(0).http(), &all);

    ok(&cli, "zones leave team");
    assert_reads(&http, &all);
    assert!(!s3.keys().iter().any(|key| key.contains("/replica/")));
    assert_has(&ok(&cli, "--zone team verify"), "all is well");
}
