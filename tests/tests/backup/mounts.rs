//! Tests for what the restore of one zone keeps of its mode and its mounts.

use std::path::Path;

use nexus_tests::{Cli, Home};

use super::{json, said};

#[track_caller]
fn all(cli: &Cli, lines: &str) {
    for line in lines.split(';') {
        cli.ok(line.split_whitespace());
    }
}

#[test]
fn a_restored_zone_keeps_its_mode_and_newer_mounts_or_names_them() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    all(
        &cli,
        "zones create team --at /team; zones create lib; write /zone:lib/f lib;
         write -p /team/docs/f old; write -p /team/big/f old; backup ./saved;
         write /team/docs/f new; mv /team/docs /team/papers; zones mount team:/papers /docs;
         zones mount lib /team/lib; zones consistency team async",
    );
    let restore = "zones restore team --replace --from ./saved";
    all(&cli, &format!("{restore}; zones check; write /docs/g new"));
    assert_eq!(cli.ok(["cat", "/docs/f"]), "old");
    assert_eq!(cli.ok(["cat", "/team/lib/f"]), "lib");
    assert_eq!(json(&cli, &["zones", "status", "team"])["mode"], "async");

    all(
        &cli,
        "mkdir /team/later; zones mount team:/later /later; zones split /team/big;
         write /team/big/f new",
    );
    let (partly, advice) = (
        cli.run(restore.split(' ')),
        "--zone root zones unmount /later",
    );
    let report = said(&partly);
    assert_eq!(partly.status.code(), Some(8), "{report}");
    assert!(
        report.contains(advice) && report.contains("big:/ keeps its files"),
        "{report}"
    );
    assert!(said(&cli.run(["zones", "check"])).contains(advice));
    all(
        &cli,
        &format!("{advice}; zones check; zones mount big /big"),
    );
    assert_eq!(cli.ok(["cat", "/team/big/f"]), "old");
    assert_eq!(cli.ok(["cat", "/big/f"]), "new");

    // A subzone gets the quota that is newer than its backup.
    all(
        &cli,
        "write -p /top/part/f old; zones split /top/part; backup ./saved; quota set /top --files 1",
    );
    all(&cli, "zones restore part --replace --from ./saved");
    assert!(cli.fails(["write", "/top/part/g", "new"]).contains("quota"));
    assert_is_foreign_elsewhere(&cli.folder().join("saved"));
}

fn assert_is_foreign_elsewhere(saved: &Path) {
    let home = Home::new();
    let node = home.start();
    let other = node.cli();
    all(&other, "zones create team --at /team; write /team/f own");
    let restore = [
        "zones",
        "restore",
        "team",
        "--replace",
        "--from",
        saved.to_str().unwrap(),
    ];
    let refusal = other.fails(restore);
    assert!(refusal.contains("another node or cluster"), "{refusal}");
    assert_eq!(other.ok(["cat", "/team/f"]), "own");
    // The report names the mount of `lib`, a zone that this node lacks.
    let report = said(&other.run(restore.into_iter().chain(["--foreign"])));
    assert_eq!(other.ok(["cat", "/team/docs/f"]), "old", "{report}");
    assert!(!report.contains("now work here"), "{report}");
}
