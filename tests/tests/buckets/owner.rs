//! Tests for the ownership of a bucket prefix: starting a node from a copied data folder, and
//! taking a prefix over from another node.

use std::fs;

use nexus_tests::{Home, Node, Random, WAIT_MAX, sh};

use super::{CREDENTIALS, Files, S3};
use crate::doctor::risks;

const ADOPT: (&str, &str) = ("NEXUS_OBJECT_ADOPT", "true");

/// An S3 server with one prefix for file contents.
struct Prefix {
    s3: S3,
    uri: String,
}

impl Prefix {
    fn new() -> Self {
        let s3 = S3::start();
        let uri = s3.uri("p");
        Self { s3, uri }
    }

    fn settings<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        [
            &CREDENTIALS[..],
            &[("NEXUS_OBJECT_STORE", &*self.uri)],
            more,
        ]
        .concat()
    }

    fn start<'home>(&self, home: &'home Home, more: &[(&str, &str)]) -> Node<'home> {
        home.start_with(&self.settings(more))
    }

    #[track_caller]
    fn assert_refused(&self, home: &Home, more: &[(&str, &str)], words: &str) {
        let process = home.launch(&self.settings(more));
        let said = process.wait_for_last_words(WAIT_MAX);
        assert!(said.contains(words), "{said}");
    }

    fn objects(&self, part: &str) -> Vec<String> {
        let mut keys = self.s3.keys();
        keys.retain(|key| key.contains(part));
        keys
    }
}

fn copy_of(home: &Home, key: &str) -> Home {
    let copy = Home::new();
    sh(
        copy.folder(),
        &format!("cp -a {} data", home.data().display()),
    );
    copy.knows_admin_key(key);
    copy
}

fn write_large(node: &Node<'_>, path: &str) -> bool {
    let content = Random::new(99).content(20_000);
    let written = node.cli().run_with_input(["write", path], &content);
    written.status.success()
}

#[test]
fn a_stale_copy_is_refused_or_opens_read_only() {
    let (prefix, home) = (Prefix::new(), Home::new());
    let node = prefix.start(&home, &[]);
    let (files, key) = (Files::write_to(&node), node.key().to_owned());
    assert!(node.stop().success());
    let copy = copy_of(&home, &key);
    let node = prefix.start(&home, &[]);
    prefix.assert_refused(&copy, &[], "stale copy");

    let owners = prefix.objects("/owners/");
    let reader = prefix.start(&copy, &[("NEXUS_READ_ONLY", "true")]);
    files.assert_on(&reader);
    reader.cli().ok(["verify"]);
    reader.cli().ok(["zone", "export", "copy.nxz"]);
    for change in [&["write", "/small", "x"][..], &["rm", "/0"]] {
        let refusal = reader.cli().fails(change);
        assert!(refusal.contains("read-only"), "{refusal}");
    }
    assert!(reader.stop().success());
    assert_eq!(prefix.objects("/owners/"), owners);

    assert!(write_large(&node, "/later"));
    assert!(node.stop().success());
    prefix.assert_refused(&copy, &[], "stale copy");
    prefix.assert_refused(
        &copy,
        &[("NEXUS_READ_ONLY", "true"), ADOPT],
        "remove one of them",
    );
    files.assert_on(&prefix.start(&home, &[]));
}

#[test]
fn a_copy_of_a_node_that_was_not_stopped_has_to_take_over() {
    let (prefix, home) = (Prefix::new(), Home::new());
    let node = prefix.start(&home, &[]);
    let (files, key) = (Files::write_to(&node), node.key().to_owned());
    node.kill();
    let copy = copy_of(&home, &key);
    prefix.assert_refused(&copy, &[], "not been stopped");

    let previous = prefix.start(&home, &[]);
    let successor = prefix.start(&copy, &[ADOPT]);
    assert!(!write_large(&previous, "/late"));
    assert!(write_large(&successor, "/late"));
    drop((previous, successor));
    prefix.assert_refused(&home, &[], "stale copy");
    files.assert_on(&prefix.start(&copy, &[]));
}

#[test]
fn a_node_without_the_metadata_does_not_collect_the_contents() {
    let (prefix, home) = (Prefix::new(), Home::new());
    let node = prefix.start(&home, &[]);
    Files::write_to(&node);
    assert!(node.stop().success());
    let assert_kept = |node: Node<'_>| {
        for gc in [&["gc", "--dry-run"][..], &["gc"]] {
            let said = node.cli().ok(gc);
            assert!(said.contains(" 0 blobs"), "{said}");
        }
        assert!(node.stop().success());
    };

    // The folder still owns the prefix, and has lost its metastore.
    let damaged = Home::new();
    fs::rename(home.data(), damaged.data()).unwrap();
    fs::remove_file(damaged.data().join("metastore.redb")).unwrap();
    assert_kept(prefix.start(&damaged, &[]));

    let empty = Home::new();
    prefix.assert_refused(&empty, &[], "another node");
    assert_kept(prefix.start(&empty, &[ADOPT]));
    assert_kept(prefix.start(&empty, &[]));
    let node = prefix.start(
        &empty,
        &[
            ("NEXUS_OBJECT_KEEP_ADOPTED", "false"),
            ("NEXUS_HOUSEKEEPING_EVERY", "off"),
        ],
    );
    let said = node.cli().ok(["gc", "--dry-run"]);
    assert!(said.contains("20 blobs"), "{said}");
}

#[test]
fn a_node_starts_without_its_cache() {
    let (prefix, home) = (Prefix::new(), Home::new());
    let folder = home.folder().join("cache");
    let cache = format!("local:{},1GiB", folder.display());
    let node = prefix.start(&home, &[("NEXUS_OBJECT_CACHE", &cache)]);
    let files = Files::write_to(&node);
    node.kill();
    fs::remove_dir_all(folder).unwrap();
    files.assert_on(&prefix.start(&home, &[("NEXUS_OBJECT_CACHE", &cache)]));
    files.assert_on(&prefix.start(&home, &[]));
}

#[test]
fn a_prefix_without_an_owner_record_goes_to_the_first_folder_that_starts() {
    let (prefix, home) = (Prefix::new(), Home::new());
    let sample = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/samples/bucket-without-owner-record.tar.gz"
    );
    let unpack = format!("tar -xzf '{sample}' --no-same-owner; find p -type f");
    for object in sh(home.folder(), &unpack).lines() {
        let bytes = fs::read(home.folder().join(object)).unwrap();
        prefix.s3.seed(object, bytes);
    }
    let key = fs::read_to_string(home.folder().join("key")).unwrap();
    home.knows_admin_key(&key);
    let copy = copy_of(&home, &key);
    for _ in 0..2 {
        let node = prefix.start(&home, &[]);
        assert_eq!(node.cli().ok(["cat", "/blob.txt"]).lines().count(), 5_000);
        assert!(!node.process().log().contains("protected"));
        prefix.assert_refused(&copy, &[], "stale copy");
        node.kill();
        fs::remove_dir_all(home.data().join("bucket-cache")).unwrap();
    }
}

#[test]
fn a_zone_is_destroyed_only_by_the_owner_of_its_prefix() {
    let (prefix, home) = (Prefix::new(), Home::new());
    let node = prefix.start(&home, &[]);
    let zone_key = node.cli().ok(["zone", "create", "acme"]);
    let content = Random::new(1).content(20_000);
    let acme = node.cli_with(zone_key.trim());
    acme.ok_with_input(["write", "/a"], &content);
    let key = node.key().to_owned();
    assert!(node.stop().success());
    let copy = copy_of(&home, &key);

    let previous = prefix.start(&home, &[]);
    previous.cli_with(zone_key.trim()).ok(["ls", "/"]);
    let successor = prefix.start(&copy, &[ADOPT]);
    let acme = successor.cli_with(zone_key.trim());
    acme.ok(["ls", "/"]);
    let (stored, destroy) = (
        prefix.objects("/zones/"),
        ["zone", "destroy", "acme", "--confirm", "acme"],
    );
    let refusal = previous.cli().fails(destroy);
    assert!(refusal.contains("stale copy"), "{refusal}");
    assert_eq!(prefix.objects("/zones/"), stored);
    acme.ok(["verify"]);
    successor.cli().ok(destroy);
    assert_eq!(prefix.objects("/zones/"), [""; 0]);
}

#[test]
fn contents_move_from_one_prefix_to_another_without_a_takeover() {
    let (prefix, home) = (Prefix::new(), Home::new());
    let node = prefix.start(&home, &[]);
    let files = Files::write_to(&node);
    node.cli().ok(["zones", "create", "acme"]);
    assert!(node.stop().success());
    let uri = prefix.s3.uri("new");
    let new = ("NEXUS_OBJECT_STORE", &*uri);
    let node = prefix.start(&home, &[new, ("NEXUS_OBJECT_STORE_FROM", &prefix.uri)]);
    let moved = |line: &str| line.contains("all contents are in").then_some(());
    node.process().wait_for_line("the end", WAIT_MAX, moved);
    assert!(node.stop().success());
    let node = prefix.start(&home, &[new]);
    files.assert_on(&node);

    // Only the root zone has moved. `nexus doctor` names the other one until it has moved too.
    let (cli, skip) = (node.cli(), "personal,retention,stores,backup,settings");
    let found = risks(&cli, skip);
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].to_string().contains("zone acme"), "{found:?}");
    let folder = home.folder().join("backups").display().to_string();
    cli.ok(["backup", &folder]);
    cli.ok(["zones", "restore", "acme", "--replace", "--from", &folder]);
    assert!(risks(&cli, skip).is_empty());
}
