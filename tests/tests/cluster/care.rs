//! Tests for witness members, for draining a member, and for `nexus-node cluster check`.

use nexus_tests::{Cluster, Random, run, sh};

use super::members::refused;
use super::{read, write};

#[test]
fn two_nodes_and_a_witness_lose_the_only_one_that_has_a_write() {
    let mut cluster = Cluster::of(2);
    let witness = cluster.join_with(0, &["--witness"]);
    refused(
        &cluster,
        0,
        &["transfer", &cluster.address(witness)],
        "neither a witness",
    );
    let content = Random::new(5).content(3 << 20);
    cluster.take(1).kill();
    write(&cluster, witness, "/a", &content);
    cluster.take(0).kill();
    cluster.start(1);
    assert!(read(&cluster, witness, "/a") == content);
    assert_eq!(
        sh(&cluster.home(witness).data(), "find objects/blobs -type f"),
        ""
    );
    assert!(run(&mut cluster.command(1, &["status"])).contains("witness"));
}

#[test]
fn a_drained_node_leaves_leading_and_clients_to_the_others() {
    let mut cluster = Cluster::of(3);
    let drained = cluster.leader(0);
    let other = (drained + 1) % 3;
    run(&mut cluster.command(other, &["drain", &cluster.address(drained)]));
    assert_ne!(cluster.leader(other), drained);
    assert_eq!(cluster.http(drained).get("/ready").status, 503);
    for _ in 0..3 {
        cluster.cli_at_any().ok(["write", "/a", "b"]);
    }
    cluster.wait_for_status(other, "drained");
    refused(
        &cluster,
        other,
        &["drain", &cluster.address(other)],
        "cannot operate without this node",
    );
    assert!(cluster.take(drained).terminate().success());
    cluster.start(drained);
    assert_eq!(read(&cluster, drained, "/a"), b"b");
}

#[test]
fn a_check_mends_what_a_follower_has_lost() {
    let mut cluster = Cluster::of(1);
    write(&cluster, 0, "/a", &Random::new(6).content(100_000));
    let follower = cluster.join(0);
    assert!(cluster.take(follower).terminate().success());
    let damage = "find objects -type f -size 100000c -exec dd if=/dev/zero of={} bs=9 count=1 conv=notrunc status=none \\; -print";
    assert_ne!(sh(&cluster.home(follower).data(), damage), "");
    cluster.start(follower);
    cluster.wait_until_up_to_date(0, follower);
    let found = run(&mut cluster.command(follower, &["check"]));
    assert!(
        found.contains("1 blobs read, 1 repaired, 0 lost")
            && found.contains("all nodes have the same"),
        "{found}"
    );
    assert_eq!(
        run(&mut cluster.command(0, &["check"]))
            .matches("0 repaired")
            .count(),
        2
    );
}

#[test]
fn a_cluster_compresses_only_when_told_and_its_check_accepts_compressed_blobs() {
    let mut cluster = Cluster::of(1);
    let contents = ["plain", "small"].map(|word| word.repeat(20_000));
    write(&cluster, 0, "/plain", contents[0].as_bytes());
    assert!(cluster.take(0).terminate().success());
    cluster.start_with(0, &[("NEXUS_CONTENT_COMPRESSION", "lz4")]);
    write(&cluster, 0, "/small", contents[1].as_bytes());
    let follower = cluster.join(0);
    let found = run(&mut cluster.command(0, &["check"]));
    assert_eq!(
        found.matches("2 blobs read, 0 repaired, 0 lost").count(),
        2,
        "{found}"
    );
    assert!(read(&cluster, follower, "/small") == contents[1].as_bytes());
    assert!(cluster.take(follower).terminate().success());
    let whole = sh(
        &cluster.home(follower).data(),
        "find objects -type f -size 100000c",
    );
    assert_eq!(whole.lines().count(), 1);
}
