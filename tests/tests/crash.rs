//! Crash tests, which repeatedly kill a node during writes and check its files after each restart.

use std::iter;

use nexus_client::{Client, Revision};
use nexus_test_s3::Server;
use nexus_tests::{Cluster, Home, Node, Random, run, sh, widened};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::buckets::{CREDENTIALS, lose_cache, uri};

mod tree;
mod writer;

use tree::Tree;
use writer::Writer;

const ROUNDS: usize = 4;
const FEWER_ROUNDS: u64 = 2;
const WRITERS: u64 = 5;

/// Each writer has its own directory, so it knows what must be there after a crash: every
/// acknowledged change, and either all or none of the change that was in flight. A writer that uses
/// relaxed durability may also find one of its earlier states.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_acknowledged_survives_every_kill_and_nothing_is_half_done() {
    kill_again_and_again(widened(ROUNDS) as u64, &[], |_| {}).await;
}

/// Acknowledged writes survive when contents are acknowledged only after their upload to a bucket,
/// although the local cache is deleted after each kill.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_bucket_acknowledged_survives_every_kill() {
    kill_beside_a_bucket("remote", lose_cache).await;
}

/// Acknowledged writes survive when contents are acknowledged before their upload to a bucket.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_waits_for_a_bucket_survives_every_kill() {
    kill_beside_a_bucket("journal", |_| {}).await;
}

/// Acknowledged writes survive when the only member of a cluster is killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_cluster_of_one_acknowledged_survives_every_kill() {
    kill_a_member(1).await;
}

/// The same of one of three, which leads when it is killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_cluster_of_three_acknowledged_survives_every_kill() {
    kill_a_member(3).await;
}

async fn kill_a_member(nodes: usize) {
    let mut cluster = Cluster::of(nodes);
    cluster.take(0).kill();
    let (home, mut moments) = (cluster.home(0), Random::new(7));
    home.knows_admin_key(cluster.key());
    let mut writers: Vec<Writer> = (0..WRITERS).map(Writer::new).collect();
    for round in 0..widened(FEWER_ROUNDS as usize) as u64 {
        let node = home.start();
        cluster.wait_until_up_to_date(0, 0);
        run(&mut cluster.command(0, &["transfer", &cluster.address(0)]));
        check(&node, &mut writers, round).await;
        writers = run_and_end(node, writers, 20 + moments.below(60), Node::kill).await;
    }
    check(&home.start(), &mut writers, u64::MAX).await;
}

/// The same of a node that is asked to end: it ends well.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_acknowledged_before_a_node_ended_is_there_after_it() {
    let home = Home::new();
    let mut writers: Vec<Writer> = (0..WRITERS).map(Writer::new).collect();
    for round in 0..3 {
        let node = home.start();
        check(&node, &mut writers, round).await;
        writers = run_and_end(node, writers, 60, |node| assert!(node.stop().success())).await;
    }
    check(&home.start(), &mut writers, 3).await;
}

async fn kill_beside_a_bucket(durability: &str, after_kill: fn(&Home)) {
    let server = Server::start().await;
    let store = uri(server.address, "contents");
    let settings = [
        ("NEXUS_OBJECT_STORE", &*store),
        ("NEXUS_OBJECT_DURABILITY", durability),
    ];
    let settings = [CREDENTIALS, settings].concat();
    kill_again_and_again(FEWER_ROUNDS, &settings, after_kill).await;
}

async fn kill_again_and_again(rounds: u64, settings: &[(&str, &str)], after_kill: fn(&Home)) {
    let home = Home::new();
    let mut moments = Random::new(7);
    let mut writers: Vec<Writer> = (0..WRITERS).map(Writer::new).collect();
    for round in 0..rounds {
        let node = home.start_with(settings);
        check(&node, &mut writers, round).await;
        let acknowledgements = 20 + moments.below(60);
        writers = run_and_end(node, writers, acknowledgements, Node::kill).await;
        after_kill(&home);
    }
    let node = home.start_with(settings);
    check(&node, &mut writers, rounds).await;
    assert!(node.stop().success());
}

/// Lets all writers write at once, and ends the node when this many changes are acknowledged.
async fn run_and_end<'home>(
    node: Node<'home>,
    writers: Vec<Writer>,
    count: usize,
    end: impl FnOnce(Node<'home>),
) -> Vec<Writer> {
    let (acknowledged, mut told) = mpsc::unbounded_channel();
    let mut running = JoinSet::new();
    for mut writer in writers {
        let (client, acknowledged) = (node.client().await, acknowledged.clone());
        running.spawn(async move {
            writer.write_until_ended(&client, &acknowledged).await;
            writer
        });
    }
    drop(acknowledged);
    for _ in 0..count {
        told.recv().await.expect("no writer ends before the node");
    }
    end(node);
    running.join_all().await
}

async fn check(node: &Node<'_>, writers: &mut [Writer], round: u64) {
    let client = node.client().await;
    for writer in writers.iter_mut() {
        let found = Tree::read(&client, writer.root()).await;
        writer.settle(found, round);
    }
    let durable = writers.iter().map(Writer::durable);
    let newest = durable.chain(iter::once(Revision(0))).max();
    assert!(client.revision().await.ok() >= newest, "round {round}");
    let said = node.cli().ok(["verify"]);
    assert!(said.contains("all is well"), "round {round}: {said}");
    collect_garbage(&client).await;
}

/// What broken-off changes left behind goes, and goes once.
async fn collect_garbage(client: &Client) {
    client.gc(false).await.expect("there may be garbage");
    let left = client.gc(true).await.expect("nothing runs beside it");
    assert_eq!(left.blobs, 0);
}

/// Unpacks a sample that holds a data folder and its admin key.
pub(crate) fn sample(name: &str) -> Home {
    let (home, samples) = (Home::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/samples"));
    let unpack = format!("tar -xzf '{samples}/{name}.tar.gz' --no-same-owner; cat key");
    home.knows_admin_key(&sh(home.folder(), &unpack));
    home
}

#[test]
fn the_compressed_blob_of_zone_format_9_is_read_with_compression_off() {
    let home = sample("zone-format-9");
    let node = home.start_with(&[("NEXUS_CONTENT_COMPRESSION", "none")]);
    assert!(node.cli().ok(["cat", "/text.txt"]) == "compressed\n".repeat(10_000));
    assert!(node.cli().ok(["verify"]).contains("all is well"));
}

#[test]
fn the_write_ahead_log_of_store_format_2_is_replayed() {
    let home = sample("store-format-2");
    let node = home.start();
    assert_eq!(node.cli().ok(["cat", "/old.txt"]), "in the database");
    assert_eq!(node.cli().ok(["cat", "/new.txt"]), "only in the log");
    assert!(node.cli().ok(["verify"]).contains("all is well"));
}
