//! Tests for buckets whose contents and backups the node encrypts.

use nexus_tests::{Cluster, Home, Polling, WAIT_MAX, run, sh};

use super::{assert_filled, fill, json, node_command, node_fails, restored};
use crate::buckets::{CREDENTIALS, S3, lose_cache};

const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";
const MARKER: &str = "Xylophone";

fn encrypted(s3: &S3, prefix: &str) -> String {
    s3.uri(prefix) + "&client_encryption=true"
}

fn settings<'a>(store: &'a str, masters: &'a str) -> Vec<(&'a str, &'a str)> {
    let own = [
        ("NEXUS_OBJECT_STORE", store),
        ("NEXUS_BACKUP_EVERY", "off"),
        ("NEXUS_CONTENT_COMPRESSION", "none"),
        ("MASTERS", masters),
    ];
    let key = (!masters.is_empty()).then_some(("NEXUS_MASTER_KEY", "env:MASTERS"));
    [&CREDENTIALS[..], &own, key.as_slice()].concat()
}

/// Returns the names and the bytes of all objects below a prefix, as one text.
fn visible(s3: &S3, prefix: &str) -> String {
    let keys = s3.keys().into_iter().filter(|key| key.starts_with(prefix));
    keys.map(|key| s3.stored(&key) + &key).collect()
}

#[track_caller]
fn assert_refused(home: &Home, settings: &[(&str, &str)], reason: &str) {
    let at_start = home.launch(settings).wait_for_last_words(WAIT_MAX);
    assert!(at_start.contains(reason), "{at_start}");
    let checked = node_fails(home, settings, &["config", "check"]);
    assert!(checked.contains(reason), "{checked}");
}

/// An encrypted bucket shows no content, file name or content hash, and with the master key it is
/// enough to restore a node.
#[test]
fn an_encrypted_bucket_reveals_no_file_and_restores_a_lost_node() {
    let (s3, home, text) = (S3::start(), Home::new(), MARKER.repeat(9_000));
    let (store, full) = (encrypted(&s3, "e/node"), encrypted(&s3, "e/full"));
    let node = home.start_with(&settings(&store, OLD));
    let (cli, tenant, key) = (node.cli(), fill(&node.cli()), node.key().to_owned());
    for zone in ["", "/zone:acme"] {
        cli.ok(["write", &format!("{zone}/{MARKER}"), MARKER]);
        cli.ok(["write", &format!("{zone}/text"), &text]);
    }
    cli.ok(["backup", "--check"]);
    cli.ok(["backup", &full]);
    cli.ok(["backup", &full, "--keep", "1"]);
    assert!(
        cli.fails(["backup", &s3.uri("e/node/sub")])
            .contains("would be unencrypted")
    );
    cli.ok(["backup", &(s3.uri("plain") + "&client_encryption=false")]);
    assert!(
        cli.fails(["backup", &s3.uri("e/full")])
            .contains("is encrypted")
    );
    assert!(
        cli.fails(["backup", "./a?client_encryption=true"])
            .contains("needs a master key")
    );
    assert!(super::said(&cli.run(["backup", "status"])).contains("needs a master key"));
    assert!(
        cli.fails(["backup", "./a?encryption=true"])
            .contains("end its path")
    );
    node.stop();
    for secret in [MARKER, blake3::hash(text.as_bytes()).to_hex().as_str()] {
        assert!(visible(&s3, "plain/").contains(secret));
        assert!(!visible(&s3, "e/").contains(secret));
    }

    let (before, both) = (visible(&s3, ""), format!("{NEW}\n{OLD}"));
    let (off, on) = (s3.uri("e/node"), encrypted(&s3, "plain"));
    assert_refused(&home, &settings(&store, ""), "needs a master key");
    assert_refused(&home, &settings(&store, NEW), "lacks the master key");
    assert_refused(&home, &settings(&off, OLD), "is encrypted");
    assert_refused(&home, &settings(&on, OLD), "unencrypted data");
    for store in [&store, &encrypted(&s3, "unused")] {
        run(&mut node_command(
            &home,
            &settings(store, &both),
            &["config", "check"],
        ));
    }
    assert!(visible(&s3, "") == before, "the bucket was changed");

    // The restore also rotates the master key.
    let new = restored(&key, &settings(&store, &both), &[]);
    lose_cache(&new);
    let node = new.start_with(&settings(&store, NEW));
    assert_filled(&node.cli(), 1);
    assert_filled(&node.cli_with(&tenant), 2);
    node.cli().ok("zone destroy acme --confirm acme".split(' '));
    assert_eq!(json(&node.cli(), &["backup", "--keep", "1"])["id"], 2);
    Polling::by_request().until("the zone's objects to be deleted", || {
        !s3.keys().concat().contains("/zones/")
    });

    let elsewhere = restored(&key, &settings("local:", OLD), &[&full]);
    assert_filled(&elsewhere.start().cli_with(&tenant), 2);
}

#[test]
fn a_cluster_encrypts_its_shared_bucket() {
    let (s3, mut cluster, text) = (S3::start(), Cluster::of(1), MARKER.repeat(9_000));
    let (store, cli) = (encrypted(&s3, "e"), cluster.cli(0));
    cluster.take(0).kill();
    cluster.start_with(0, &settings(&store, OLD));
    Polling::by_process().until("a write", || {
        cli.run(["write", "/text", &text]).status.success()
    });
    cluster.take(0).kill();
    let seen = visible(&s3, "");
    assert!(seen.contains("/blobs/") && !seen.contains(MARKER));
    let (home, off) = (cluster.home(0), s3.uri("e"));
    assert_refused(home, &settings(&store, NEW), "lacks the master key");
    assert_refused(home, &settings(&off, OLD), "client_encryption=true");
    cluster.start_with(0, &settings(&store, OLD));
    Polling::by_process().until("a read", || {
        cli.run(["cat", "/text"]).stdout == text.as_bytes()
    });
}

#[test]
fn the_sample_of_an_encrypted_prefix_is_restored() {
    let (s3, unpacked) = (S3::start(), Home::new());
    let sample = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/samples/encrypted-bucket-format-1.tar.gz"
    );
    let unpack = format!("tar -xzf '{sample}' --no-same-owner; find p -type f");
    for object in sh(unpacked.folder(), &unpack).lines() {
        s3.seed(
            object,
            std::fs::read(unpacked.folder().join(object)).unwrap(),
        );
    }
    let key = sh(unpacked.folder(), "cat key");
    let home = restored(
        key.trim(),
        &settings("local:", OLD),
        &[&encrypted(&s3, "p")],
    );
    let node = home.start();
    assert_eq!(node.cli().ok(["cat", "/small.txt"]), "small");
    assert!(node.cli().ok(["cat", "/zone:team/blob.txt"]) == "a".repeat(70_000));
}
