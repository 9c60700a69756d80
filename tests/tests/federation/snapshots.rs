//! Tests snapshots, restores and exports below and above mounts.

use std::sync::atomic::{AtomicBool, Ordering};

use nexus_tests::{Cli, Home, Polling};
use serde_json::json;

use super::{lines, mount_both};
use crate::sharing::{key, ok, refused};

#[track_caller]
fn all(cli: &Cli, commands: &str) {
    for line in commands.split(';') {
        ok(cli, line.trim());
    }
}

/// Runs a command that must succeed, and returns its warnings.
#[track_caller]
fn warnings(cli: &Cli, line: &str) -> String {
    let output = cli.run(line.split(' '));
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{line}: {said}");
    said
}

#[test]
fn a_snapshot_includes_subzones_and_crosses_a_border_on_request() {
    let home = Home::new();
    let node = home.start();
    let secret = key(&node, "ann");
    all(
        &node.cli(),
        "write -p /co/eng/ml/f 1; write /co/f 1; snapshots create /co early; zones split /co/eng; \
         zones split /co/eng/ml; zones create hr --at /co/eng/hr; zones mount hr /co/twice; write /co/twice/f 1",
    );
    assert!(warnings(&node.cli_with(&secret), "snapshots create /co good").contains("/co/eng/hr"));
    assert_eq!(
        warnings(&node.cli(), "snapshots create /co wide --cross-mounts"),
        ""
    );
    node.kill();

    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&secret));
    let contents = || ok(&admin, "cat /co/f /co/eng/ml/f /co/twice/f");
    all(
        &admin,
        "write /co/f 2; write /co/eng/ml/f 2; write /co/twice/f 2",
    );
    assert_eq!(lines(&ann, "snapshots list").len(), 3);
    assert_eq!(ok(&ann, "cat /co/eng/ml/f --at good"), "1");
    assert!(ok(&ann, "ls -R /co --at good").contains("ml/f"));
    assert!(ok(&ann, "snapshots diff good").contains("ml/f"));
    assert!(warnings(&ann, "grep 1 /co --at good").contains("/co/eng/hr"));
    refused(&ann, "snapshots create /co/eng early", "already exists");
    refused(&ann, "restore /co --to none --path eng/ml/f", "no snapshot");
    refused(
        &ann,
        "snapshots restore good twice/f",
        "nothing was restored",
    );
    for other in ["/", "/co/eng"] {
        refused(
            &ann,
            &format!("snapshots delete good --in {other}"),
            "no snapshot",
        );
    }
    ok(&ann, "snapshots restore good eng/ml/f");
    assert_eq!(contents(), "212");
    assert!(warnings(&admin, "snapshots restore wide").contains("/co/eng/hr"));
    assert_eq!(contents(), "112");
    ok(&admin, "snapshots restore wide --cross-mounts");
    assert_eq!(contents(), "111");

    refused(&ann, "snapshots delete wide", "only its creator");
    ok(&ann, "snapshots delete good --in /co");
    assert_eq!(lines(&admin, "--zone ml snapshots list").len(), 2);

    all(&admin, "zones unmount /co/twice; write /co/f 3");
    assert!(warnings(&admin, "snapshots restore wide --cross-mounts").contains("/co/twice"));
    ok(&admin, "write /co/f 4");
    ok(&admin, "snapshots restore early f");
    assert_eq!(ok(&admin, "cat /co/f"), "1");

    all(
        &admin,
        "mkdir /co/eng/ml/own; restrict /co/eng/ml/own; snapshots create /co/eng/ml/own hidden",
    );
    refused(&ann, "snapshots show hidden", "no snapshot");
    refused(&ann, "snapshots create /co hidden", "already exists");
    refused(&ann, "snapshots create /co/eng hidden", "already exists");
}

#[test]
fn an_earlier_state_names_the_mounts_that_have_ended() {
    let home = Home::new();
    let node = home.start();
    all(
        &node.cli(),
        "write -p /co/eng/f 1; write /co/f 1; mkdir /other; zones split /co/eng; snapshots create /co early",
    );
    let before = node.http().revision();
    ok(&node.cli(), "zones unmount /co/eng");
    let after = node.http().revision();
    node.kill();

    let node = home.start();
    let cli = node.cli();
    for line in [
        "ls -R /co --at early",
        "grep 1 /co --at early",
        "snapshots diff early",
        "snapshots restore early",
        &format!("restore /co --to {before}"),
    ] {
        let said = warnings(&cli, line);
        assert!(said.contains("not included (/co/eng)"), "{line}: {said}");
    }
    for line in [
        format!("ls -R /co --at {after}"),
        format!("ls -R /other --at {before}"),
    ] {
        assert_eq!(warnings(&cli, &line), "", "{line}");
    }

    let said = warnings(&cli, "snapshots restore early");
    assert!(
        said.contains("`eng` has ended, and is not restored"),
        "{said}"
    );
    all(&cli, "rm /co/eng; zones mount eng /co/eng");
    assert_eq!(ok(&cli, "cat /co/eng/f"), "1");
}

#[test]
fn a_snapshot_below_a_mount_is_found_by_its_name() {
    let homes = [Home::new(), Home::new()];
    let (node, peer) = (homes[0].start(), homes[1].start());
    let cli = node.cli();
    for top in mount_both(&node, &peer) {
        all(
            &cli,
            &format!("write {top}/f 1; snapshots create {top} mine --pin; write {top}/f 2"),
        );
        assert!(ok(&cli, "snapshots list").contains(top));
        assert_eq!(ok(&cli, &format!("cat {top}/f --at mine")), "1");
        all(
            &cli,
            "snapshots restore mine; snapshots unpin mine; snapshots delete mine",
        );
        assert_eq!(ok(&cli, &format!("cat {top}/f")), "1");
    }
    all(
        &peer.cli(),
        "snapshots create /team outside; snapshots create /team/specs theirs",
    );
    refused(&cli, "snapshots restore theirs", "no snapshot");
    refused(&cli, "snapshots show outside --in /remote", "no snapshot");
    assert!(ok(&cli, "snapshots show theirs --in /remote").contains(" /remote"));
}

#[test]
fn a_snapshot_never_shows_half_of_a_move_between_zones() {
    let home = Home::new();
    let node = home.start();
    let (cli, mover, is_done) = (node.cli(), node.cli(), AtomicBool::new(false));
    all(
        &cli,
        "write -p /co/a/coin 1; mkdir /co/z; zones split /co/a; zones split /co/z",
    );
    // On a slow machine, either side may be refused because it has waited too long for the other.
    let patiently = |cli: &Cli, line: &str| {
        Polling::by_process().until(line, || cli.run(line.split(' ')).status.success());
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in (0..200).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                patiently(&mover, "mv /co/a/coin /co/z/coin");
                patiently(&mover, "mv /co/z/coin /co/a/coin");
            }
        });
        for number in 0..10 {
            patiently(&cli, &format!("snapshots create /co cut{number}"));
            let listed = ok(&cli, &format!("ls -R /co --at cut{number}"));
            assert_eq!(listed.matches("coin").count(), 1, "{listed}");
        }
        is_done.store(true, Ordering::Relaxed);
    });
}

#[test]
fn an_export_keeps_the_hard_links_of_zones_apart() {
    let home = Home::new();
    let node = home.start();
    let (cli, folder) = (node.cli(), tempfile::tempdir().unwrap());
    for zone in ["a", "b"] {
        let top = format!("/co/{zone}");
        all(
            &cli,
            &format!("zones create {zone} --at {top}; write {top}/f {zone}; ln {top}/f {top}/g"),
        );
    }
    let archive = folder.path().join("co.tar");
    all(
        &cli,
        &format!("export /co {0}; import {0} /copy", archive.display()),
    );
    assert_eq!(ok(&cli, "cat /copy/a/g /copy/b/g"), "ab");
    let archive = folder.path().join("b.tar");
    all(
        &cli,
        &format!("export /co/b {0}; import {0} /below", archive.display()),
    );
    assert_eq!(ok(&cli, "cat /below/g"), "b");
}

#[test]
fn a_split_does_not_reuse_snapshot_numbers() {
    let home = Home::new();
    let node = home.start();
    all(
        &node.cli(),
        "write -p /co/eng/ml/f 1; snapshots create /co/eng top; snapshots create /co/eng/ml inner; \
         zones split /co; zones split /co/eng",
    );
    for path in ["/co/eng", "/co/eng/ml"] {
        let request = json!({ "workspace_path": path });
        let made = node.http().rpc("workspace_snapshot", &request);
        assert_eq!(made["result"]["snapshot_number"], 2, "{path}: {made}");
    }
}
