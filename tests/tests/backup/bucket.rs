//! Tests for backups in S3 buckets, including the restore of a node whose machine was lost.

use nexus_test_s3::Server;
use nexus_tests::{Cli, Home, Polling, WAIT_MAX, run};
use serde_json::Value;
use tokio::runtime::Runtime;

use super::{
    assert_filled, fill, json, json_lines, large, node_command, node_fails, restored, said,
};
use crate::buckets::{CREDENTIALS, uri};

pub(super) struct S3 {
    server: Server,
    runtime: Runtime,
    /// The URI of the bucket prefix under which nodes store file contents.
    pub(super) store: String,
}

impl S3 {
    pub(super) fn start() -> Self {
        let runtime = Runtime::new().unwrap();
        let server = runtime.block_on(Server::start());
        Self {
            store: uri(server.address, "node"),
            server,
            runtime,
        }
    }

    fn uri(&self, prefix: &str) -> String {
        uri(self.server.address, prefix)
    }

    /// Returns the settings of a node that uses this bucket. Entries in `more` override the
    /// defaults.
    fn settings<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let own = [
            ("NEXUS_OBJECT_STORE", &*self.store),
            ("NEXUS_BACKUP_EVERY", "off"),
            // These tests count what `nexus gc` removes.
            ("NEXUS_HOUSEKEEPING_EVERY", "off"),
        ];
        [&CREDENTIALS[..], &own, more].concat()
    }

    fn count(&self, prefix: &str) -> usize {
        let keys = self.runtime.block_on(self.server.backend.keys());
        keys.iter().filter(|key| key.starts_with(prefix)).count()
    }
}

fn last_backup(cli: &Cli) -> u64 {
    let last = &json(cli, &["backup", "status"])["last"];
    last["id"].as_u64().unwrap_or(0)
}

/// Removes `/large`, and collects its history.
fn remove_for_good(cli: &Cli) {
    cli.ok(["rm", "/large"]);
    cli.ok(["retention", "set", "/**", "--max-age", "1s"]);
    Polling::by_process().until("its history to end", || {
        cli.ok(["retention", "run"]);
        json(cli, &["verify"])["checked_blobs"] == 0
    });
}

#[test]
fn a_lost_machine_comes_back_from_the_scheduled_backups_in_its_bucket() {
    let (s3, home) = (S3::start(), Home::new());
    let schedule = [
        ("NEXUS_BACKUP_EVERY", "1s"),
        ("NEXUS_BACKUP_KEEP", "3"),
        ("NEXUS_OBJECT_DURABILITY", "journal"),
    ];
    let node = home.start_with(&s3.settings(&schedule));
    let (cli, tenant, key) = (node.cli(), fill(&node.cli()), node.key().to_owned());
    let wanted = last_backup(&cli).max(3) + 2;
    Polling::by_process().until("a later backup", || last_backup(&cli) >= wanted);
    assert!(s3.count("node/backups/manifests/") <= 4, "old ones expire");
    node.kill();
    drop(home);

    // The service manager of the new machine starts a node before the operator restores.
    let (new, settings) = (Home::new(), s3.settings(&[]));
    new.launch(&settings).wait_for_last_words(WAIT_MAX);
    let packs = s3.count("node/packs/");
    run(&mut node_command(&new, &settings, &["restore"]));
    assert_eq!(s3.count("node/packs/"), packs, "no content is copied");
    new.knows_admin_key(&key);
    let node = new.start_with(&settings);
    assert_filled(&node.cli(), 1);
    assert_filled(&node.cli_with(&tenant), 2);
    node.cli_with(&tenant)
        .ok_with_input(["write", "/new"], &large(3));
    node.cli().ok(["backup", "--check"]);
    node.kill();

    // The same backups also restore into another place, here the local disk.
    let elsewhere = restored(&key, &CREDENTIALS, &[&s3.store]);
    let node = elsewhere.start();
    assert_filled(&node.cli_with(&tenant), 2);
    assert!(node.cli_with(&tenant).run(["cat", "/new"]).stdout == large(3));
}

#[test]
fn a_repair_replaces_the_blobs_of_damaged_packs_from_the_cache_and_from_a_backup() {
    let (s3, home, backups) = (S3::start(), Home::new(), super::Folder::new());
    let settings = s3.settings(&[]);
    let node = home.start_with(&settings);
    let (tenant, key) = (fill(&node.cli()), node.key().to_owned());
    node.cli().ok(["backup", backups.name()]);
    node.http().write("/gone", large(3)).ok();
    node.http()
        .with_key(&tenant)
        .write("/cached", large(4))
        .ok();
    node.stop();
    let backend = &s3.server.backend;
    for key in s3.runtime.block_on(backend.keys()) {
        if key.contains("/packs/") {
            s3.runtime.block_on(backend.seed(&key, "damage".into()));
        }
    }
    std::fs::remove_dir_all(home.data().join("bucket-cache")).unwrap();
    std::fs::write(home.data().join("bucket-index.redb"), "damage").unwrap();

    let (new, mut findings) =
        super::repair::repaired(&home, &settings, &["--from", backups.name()]);
    findings.retain(|finding| finding["kind"] != "note");
    let paths = Vec::from_iter(findings.iter().map(|finding| &finding["path"]));
    assert_eq!(paths, ["/gone"], "{findings:?}");
    std::fs::remove_dir_all(new.data().join("bucket-cache")).unwrap();
    new.knows_admin_key(&key);
    let node = new.start_with(&settings);
    assert_filled(&node.cli(), 1);
    assert_filled(&node.cli_with(&tenant), 2);
    assert!(node.http().with_key(&tenant).read("/cached").body == large(4));
}

#[test]
fn a_check_disturbs_no_node_and_a_restore_fences_the_one_that_still_runs() {
    let (s3, home) = (S3::start(), Home::new());
    let settings = s3.settings(&[]);
    let old = home.start_with(&settings);
    let tenant = fill(&old.cli());
    assert_eq!(json(&old.cli(), &["backup"])["metadata_only"], true);
    run(&mut node_command(
        &Home::new(),
        &settings,
        &["restore", "--check"],
    ));
    old.cli().ok(["backup"]);

    let new = restored(old.key(), &settings, &[]);
    old.cli().fails(["backup"]);
    old.cli().fails(["backup", "prune", "--keep", "0"]);
    assert_ne!(
        json(&old.cli(), &["backup", "status"])["error"],
        Value::Null
    );
    for zone in [old.cli(), old.cli_with(&tenant)] {
        let refusal = zone.fails(["write", "/small", "lost"]);
        assert!(refusal.contains("taken over"), "{refusal}");
        assert_eq!(zone.ok(["cat", "/small"]), "second");
    }
    assert_eq!(old.http().get("/ready").status, 503);
    assert_eq!(s3.count("node/backups/manifests/"), 2);
    assert_filled(&new.start_with(&settings).cli_with(&tenant), 2);
}

#[test]
fn gc_keeps_what_a_backup_refers_to_until_that_backup_is_pruned() {
    let (s3, home) = (S3::start(), Home::new());
    let node = home.start_with(&s3.settings(&[]));
    let tenant = fill(&node.cli());
    node.cli().ok(["backup"]);
    node.kill();
    let node = home.start_with(&s3.settings(&[]));
    let (cli, acme) = (node.cli(), node.cli_with(&tenant));
    for zone in [&cli, &acme] {
        remove_for_good(zone);
        assert_eq!(json(zone, &["gc"])["blobs"], 0);
    }
    cli.ok(["backup", "--keep", "1"]);
    for zone in [&cli, &acme] {
        assert_eq!(json(zone, &["gc"])["blobs"], 1);
    }
}

#[test]
fn automatic_gc_frees_only_what_no_backup_refers_to() {
    let (s3, home) = (S3::start(), Home::new());
    let node = home.start_with(&s3.settings(&[]));
    let cli = node.cli();
    cli.ok_with_input(["write", "/large"], &large(1));
    cli.ok(["backup"]);
    cli.ok_with_input(["write", "/large"], &large(2));
    remove_for_good(&cli);
    cli.ok_with_input(["write", "/live"], &large(3));
    // The restart ends the five minutes for which an export protects all contents.
    node.stop();

    let node = home.start_with(&s3.settings(&[("NEXUS_HOUSEKEEPING_EVERY", "1s")]));
    let cli = node.cli();
    let collected = || -> u64 {
        let jobs = json_lines(&cli, &["jobs", "list"]);
        let automatic = jobs.iter().filter(|job| job["automatic"] == true);
        automatic
            .filter_map(|job| job["progress"]["blobs"].as_u64())
            .sum()
    };
    Polling::by_process().until("the sweep", || collected() > 0);
    assert_eq!(collected(), 1);
    cli.ok(["backup", "prune", "--keep", "0"]);
    Polling::by_process().until("the backup's blob to be freed", || collected() == 2);
    assert!(cli.run(["cat", "/live"]).stdout == large(3));
    cli.ok(["verify"]);
}

#[test]
fn the_schedule_collects_what_gc_had_to_leave_once_its_backups_are_gone() {
    let (s3, home) = (S3::start(), Home::new());
    let schedule = [("NEXUS_BACKUP_EVERY", "1s"), ("NEXUS_BACKUP_KEEP", "1000")];
    let node = home.start_with(&s3.settings(&schedule));
    let cli = node.cli();
    cli.ok_with_input(["write", "/large"], &large(1));
    cli.ok(["backup"]);
    remove_for_good(&cli);
    assert_eq!(json(&cli, &["gc"])["blobs"], 0);
    cli.ok(["backup", "--keep", "1"]);
    let wanted = last_backup(&cli) + 2;
    Polling::by_process().until("a whole round", || last_backup(&cli) >= wanted);
    assert!(node.stop().success());

    let node = home.start_with(&s3.settings(&[]));
    node.cli().ok(["backup", "prune", "--keep", "0"]);
    assert_eq!(json(&node.cli(), &["gc"])["blobs"], 0, "nothing was left");
}

#[test]
fn a_replaced_or_destroyed_zone_comes_back_until_its_last_backup_is_pruned() {
    let (s3, home) = (S3::start(), Home::new());
    let node = home.start_with(&s3.settings(&[]));
    let (cli, acme) = (node.cli(), node.cli_with(&fill(&node.cli())));
    cli.ok(["backup"]);
    acme.ok(["rm", "/large"]);
    cli.ok("zone restore acme --replace".split(' '));
    assert_filled(&acme, 2);
    cli.ok("zone destroy acme --confirm acme".split(' '));
    cli.ok(["backup"]);
    cli.fails("zone restore acme".split(' '));
    cli.ok("zone restore acme --backup 1".split(' '));
    assert_filled(&acme, 2);

    cli.ok("zone destroy acme --confirm acme".split(' '));
    assert_ne!(s3.count("node/zones/"), 0);
    cli.ok("backup prune --keep 1".split(' '));
    assert_eq!(s3.count("node/zones/"), 0);
}

#[test]
fn a_node_that_adopts_a_bucket_without_its_metadata_leaves_the_backups_alone() {
    let (s3, home, empty) = (S3::start(), Home::new(), Home::new());
    let node = home.start_with(&s3.settings(&[]));
    let (tenant, key) = (fill(&node.cli()), node.key().to_owned());
    node.cli().ok(["backup"]);
    node.kill();

    let node = empty.start_with(&s3.settings(&[("NEXUS_OBJECT_ADOPT", "true")]));
    let refusal = node.cli().fails(["backup", "--keep", "1"]);
    assert!(refusal.contains("nexus-node restore"), "{refusal}");
    node.kill();
    let new = restored(&key, &s3.settings(&[]), &[]);
    assert_filled(&new.start_with(&s3.settings(&[])).cli_with(&tenant), 2);
}

#[test]
fn a_node_writes_full_backups_to_the_buckets_that_it_may_mount() {
    let (s3, home) = (S3::start(), Home::new());
    let allowed = format!("s3://{}/offsite", nexus_test_s3::BUCKET);
    let node = home.start_with(&[&CREDENTIALS[..], &[("NEXUS_MOUNTABLE", &*allowed)]].concat());
    let (cli, tenant, offsite) = (node.cli(), fill(&node.cli()), s3.uri("offsite"));
    let refusal = cli.fails(["backup", &s3.uri("elsewhere")]);
    assert!(refusal.contains("mountable"), "{refusal}");
    assert_eq!(json(&cli, &["backup", &offsite])["metadata_only"], false);
    cli.ok(["backup", &offsite, "--check", "--keep", "1"]);
    assert_eq!(json_lines(&cli, &["backup", "list", &offsite]).len(), 1);
    cli.ok("zone destroy acme --confirm acme".split(' '));
    cli.ok(["zone", "restore", "acme", "--from", &offsite]);
    assert_filled(&node.cli_with(&tenant), 2);

    let lock = s3
        .server
        .backend
        .seed("offsite/backups/locks/other", "in use".into());
    s3.runtime.block_on(lock);
    assert!(cli.fails(["backup", &offsite]).contains("another backup"));

    let new = restored(node.key(), &s3.settings(&[]), &[&offsite]);
    assert_ne!(s3.count("node/zones/"), 0, "the contents go to its bucket");
    assert_filled(&new.start_with(&s3.settings(&[])).cli_with(&tenant), 2);
}

#[test]
fn the_archive_of_a_zone_that_was_in_a_bucket_is_imported_into_the_new_nodes_store() {
    let (s3, home, new) = (S3::start(), Home::new(), Home::new());
    let old = home.start_with(&s3.settings(&[]));
    let (cli, tenant) = (old.cli(), fill(&old.cli()));
    cli.ok("zone export root.nxz --secrets".split(' '));
    cli.ok("--zone acme zone export acme.nxz --secrets".split(' '));
    let refusal = node_fails(&new, &s3.settings(&[]), &["restore"]);
    assert!(refusal.contains("no finished backup"), "{refusal}");

    let prefix = s3.uri("new");
    let settings = s3.settings(&[("NEXUS_OBJECT_STORE", &prefix)]);
    for arguments in [&["root.nxz"][..], &["acme.nxz", "--zone", "acme"]] {
        let mut import = node_command(&new, &settings, &["import-zone"]);
        run(import.args(arguments).current_dir(cli.folder()));
    }
    new.knows_admin_key(old.key());
    assert_ne!(s3.count("new/zones/"), 0);
    assert_filled(&new.start_with(&settings).cli_with(&tenant), 2);
    old.cli_with(&tenant)
        .ok_with_input(["write", "/more"], &large(3));
}

#[test]
fn a_restore_protects_the_contents_that_were_written_after_its_backup() {
    let (s3, home, new) = (S3::start(), Home::new(), Home::new());
    let settings = s3.settings(&[]);
    let old = home.start_with(&settings);
    let (tenant, key) = (fill(&old.cli()), old.key().to_owned());
    old.cli().ok(["backup"]);
    for zone in [old.cli(), old.cli_with(&tenant)] {
        zone.ok_with_input(["write", "/later"], &large(3));
    }
    old.kill();

    for arguments in [&["restore", "--check"][..], &["restore"]] {
        let output = node_command(&new, &settings, arguments).output().unwrap();
        assert!(output.status.success(), "{}", said(&output));
        assert!(!said(&output).contains("still in use"), "{}", said(&output));
        let says_how_to_release = said(&output).contains("when the old data folder");
        assert_eq!(says_how_to_release, arguments == ["restore"]);
    }
    new.knows_admin_key(&key);
    let node = new.start_with(&settings);
    for zone in [node.cli(), node.cli_with(&tenant)] {
        assert_eq!(json(&zone, &["gc"])["blobs"], 0);
    }
    let erased = said(&node.cli().run(["erase", "--yes", "/small"]));
    assert!(erased.contains("object_keep_adopted=false"), "{erased}");
    node.kill();

    let node = new.start_with(&s3.settings(&[("NEXUS_OBJECT_KEEP_ADOPTED", "false")]));
    for zone in [node.cli(), node.cli_with(&tenant)] {
        assert_eq!(json(&zone, &["gc"])["blobs"], 1);
    }
}

#[test]
fn an_erasure_says_that_a_kept_backup_holds_the_file_and_how_to_remove_it() {
    let (s3, home) = (S3::start(), Home::new());
    let node = home.start_with(&s3.settings(&[("NEXUS_BACKUP_EVERY", "1h")]));
    let cli = node.cli();
    assert!(cli.ok(["backup", "status"]).contains("`nexus backup` "));
    fill(&cli);
    cli.ok(["backup"]);
    let small = cli.ok(["erase", "--yes", "/small"]);
    assert!(small.contains("nexus backup --keep 1"), "{small}");
    let held = cli.run(["erase", "--yes", "/large"]);
    assert!(!held.status.success());
    assert!(
        said(&held).contains("still refers to the content"),
        "{}",
        said(&held)
    );
    cli.ok(["backup", "--keep", "1"]);
    cli.ok(["erase", "--yes", "/large"]);
}
