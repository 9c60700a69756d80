//! Tests for restoring a single zone into a running node.

use std::fs;

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::Home;

use super::{Folder, assert_filled, fill, json, json_lines, restored, said};

#[test]
fn a_zone_is_replaced_from_its_archive_while_the_others_stay_as_they_are() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let tenant = node.cli_with(&fill(&cli));
    cli.ok("--zone acme zone export acme.nxz --secrets".split(' '));
    cli.ok("zone export root.nxz --secrets".split(' '));
    cli.ok("zone create other".split(' '));
    cli.ok("write /zone:other/f stays".split(' '));
    cli.ok("zone set acme --files 900".split(' '));
    let lost = json(&tenant, &["write", "/small", "vandalised"])["revision"].as_u64();
    let archive = fs::read(cli.folder().join("acme.nxz")).unwrap();
    fs::write(cli.folder().join("cut.nxz"), &archive[..archive.len() - 9]).unwrap();

    for (line, why) in [
        ("acme --from acme.nxz", "--replace"),
        ("acme --from cut.nxz --replace", "truncated"),
        ("other --from acme.nxz --replace", "a different zone"),
        ("root --from root.nxz --replace", "nexus-node restore"),
        ("acme --from acme.nxz --replace --backup 1", "--backup"),
        ("acme --replace", "no default destination"),
    ] {
        let refusal = cli.fails(format!("zone restore {line}").split(' '));
        assert!(refusal.contains(why), "{line}: {refusal}");
    }
    assert_eq!(tenant.ok(["cat", "/small"]), "vandalised");

    cli.ok("zone restore acme --from acme.nxz --replace".split(' '));
    assert_filled(&tenant, 2);
    assert!(json(&tenant, &["write", "/new", "x"])["revision"].as_u64() > lost);
    assert_eq!(json(&cli, &["zone", "show", "acme"])["quota"]["files"], 900);
    assert_eq!(cli.ok(["cat", "/zone:other/f"]), "stays");
    assert_eq!(json_lines(&cli, &["zone", "list"]).len(), 2);
    let folders = fs::read_dir(home.data().join("zones")).unwrap();
    assert_eq!(folders.count(), 2, "no stores are left behind");
    node.kill();
    assert_eq!(home.start().cli().ok(["cat", "/zone:acme/new"]), "x");
}

#[test]
fn a_backup_moves_into_postgresql_and_a_zone_is_restored_there_while_the_node_runs() {
    let (home, folder, server) = (Home::new(), Folder::new(), PostgresServer::start());
    let old = home.start();
    let tenant = fill(&old.cli());
    old.cli().ok(["backup", folder.name()]);
    let address = server.uri("nexus");
    let settings = [
        ("NEXUS_METASTORE", &*address),
        ("NEXUS_OBJECT_STORE", "postgresql:"),
    ];
    let new = restored(old.key(), &settings, &[folder.name()]);
    let node = new.start_with(&settings);
    let cli = node.cli();
    assert_filled(&node.cli_with(&tenant), 2);
    cli.ok(["backup", folder.name(), "--check"]);
    cli.ok("zone destroy acme --confirm acme".split(' '));
    cli.ok(["zone", "restore", "acme", "--from", folder.name()]);
    assert_filled(&node.cli_with(&tenant), 2);
    assert_eq!(json(&cli, &["zone", "show", "acme"])["quota"]["files"], 500);
}

#[test]
fn keys_and_links_that_were_revoked_stay_revoked_when_a_zone_is_replaced() {
    let (home, folder) = (Home::new(), Folder::new());
    let node = home.start();
    let (cli, acme) = (node.cli(), node.cli_with(&fill(&node.cli())));
    let [leaver, stayer] = ["leaver", "stayer"].map(|name| {
        let key = acme.ok(["keys", "create", name, "--rights", "read-write"]);
        node.cli_with(key.trim())
    });
    let [ended, kept] = ["/small", "/large"].map(|path| json(&acme, &["links", "create", path]));
    cli.ok(["backup", folder.name()]);
    acme.ok(["keys", "revoke", "leaver"]);
    acme.ok(["links", "revoke", ended["id"].as_str().unwrap()]);

    let restore = ["zone", "restore", "acme", "--from", folder.name()];
    let replaced = said(&cli.run(restore.iter().chain(&["--replace"])));
    assert!(replaced.contains("keys are as of the backup"), "{replaced}");
    leaver.fails(["cat", "/small"]);
    assert_eq!(stayer.ok(["cat", "/small"]), "second");
    let links = acme.ok(["--json", "links", "list"]);
    assert!(links.contains(kept["id"].as_str().unwrap()), "{links}");
    assert!(!links.contains(ended["id"].as_str().unwrap()), "{links}");

    cli.ok("zone destroy acme --confirm acme".split(' '));
    let anew = said(&cli.run(restore));
    assert!(anew.contains("including those that were revoked"), "{anew}");
    leaver.ok(["cat", "/small"]);
}
