//! Tests that the operations needed to free space work on a full disk, and that writes succeed
//! again afterwards.

use nexus_tests::Polling;
use nexus_tests::http::Http;

use super::full_disk::{Ballast, as_seen_by, over_a_disk_of};
use super::*;

/// The space that the node reserves for deletions.
const RESERVE: &str = "24MiB";
/// A disk size that fits the reserve, two segments of the object store's write-ahead log, and a few
/// files.
const DISK: &str = "120m";

/// Writes files until even small ones no longer fit, and returns their paths. Asserts that each
/// error explains how to free space.
fn fill(http: &Http) -> Vec<String> {
    let mut content = Random::new(7);
    let mut written = Vec::new();
    for bytes in [3 << 20, 200_000, 8000] {
        let refusal = loop {
            let path = format!("/{}", written.len());
            let answer = http.write(&path, content.content(bytes));
            if answer.status >= 300 {
                break answer;
            }
            written.push(path);
            assert!(written.len() < 10_000, "the disk has no end");
        };
        let words = [
            "nearly full",
            "remove files",
            "retention",
            "snapshots",
            "gc",
        ];
        refused(&refusal, 413, "limit_exceeded", &words);
    }
    written
}

/// Runs retention and garbage collection until a write of this size succeeds.
#[track_caller]
fn collect_until_written(node: &Node<'_>, bytes: usize) {
    let polling = Polling::by_process();
    loop {
        node.cli().ok(["retention", "run"]);
        node.cli().ok(["gc"]);
        let answer = node.http().write("/after", Random::new(8).content(bytes));
        if answer.status < 300 {
            return;
        }
        refused(&answer, 413, "limit_exceeded", &["nearly full"]);
        assert!(polling.pause(), "there is never room again");
    }
}

/// On a full disk, files can be removed, their history let go and collected, snapshots unpinned and
/// deleted, locks taken and given back, and keys revoked; and then there is room for writes again.
#[test]
fn a_full_disk_has_a_way_out() {
    let home = Home::new();
    let node = home.start_through(&over_a_disk_of("160m", "64MiB"));
    let cli = node.cli();
    cli.ok(["mkdir", "/job"]);
    cli.ok(["snapshot", "create", "/job", "held"]);
    cli.ok(["snapshot", "pin", "held"]);
    let made = cli.ok(["--json", "keys", "create", "lost", "--rights", "read-write"]);
    let made: serde_json::Value = serde_json::from_str(&made).expect("it is JSON");
    let key = made["key_id"].as_str().expect("a key has an id");

    let files = fill(&node.http());
    let lease = cli.ok(["--json", "lock", "acquire", "/job", "--ttl", "1h"]);
    let lease: serde_json::Value = serde_json::from_str(&lease).expect("it is JSON");
    cli.ok(["lock", "release", "/job", &lease["token"].to_string()]);
    cli.ok(["keys", "revoke", key]);
    cli.ok(["snapshot", "unpin", "held"]);
    cli.ok(["snapshot", "delete", "held"]);
    cli.ok(["retention", "set", "/**", "--max-age", "1s"]);
    for file in &files {
        cli.ok(["rm", file]);
    }
    collect_until_written(&node, 3 << 20);
    assert!(node.stop().success());
}

/// When too little is left even to remove a file, history can still be let go.
#[test]
fn history_is_collected_from_the_very_last_room() {
    let home = Home::new();
    let node = home.start_through(&over_a_disk_of(DISK, RESERVE));
    node.http()
        .write("/large", Random::new(1).content(30 << 20))
        .ok();
    node.http().write("/small", "stays").ok();
    node.cli()
        .ok(["retention", "set", "/**", "--max-age", "1s"]);
    node.cli().ok(["rm", "/large"]);
    Ballast::new(&node, &home, 12 << 20);
    collect_until_written(&node, 1 << 20);
    assert_eq!(node.cli().ok(["cat", "/small"]), "stays");
}

/// Zones that fill the disk together leave even a small reserve free, so each can still remove its
/// files.
#[test]
fn several_zones_leave_a_small_reserve_free() {
    let home = Home::new();
    let node = home.start_through(&over_a_disk_of("40m", "8MiB"));
    let create = |name| {
        node.http()
            .post("/api/v2/zones", &serde_json::json!({ "name": name }))
    };
    let zones = ["a", "b", "c"].map(|name| {
        let key = create(name).ok().json();
        node.http()
            .with_key(key["secret"].as_str().expect("a zone has a first key"))
    });
    node.http()
        .write("/large", Random::new(1).content(10 << 20))
        .ok();
    for zone in &zones {
        zone.write("/first", "to be removed").ok();
    }
    std::thread::scope(|scope| {
        for zone in &zones {
            scope.spawn(|| fill(zone));
        }
    });
    let disk = rustix::fs::statvfs(as_seen_by(&node, home.folder())).expect("the disk is there");
    assert!(
        disk.f_bavail * disk.f_frsize > 6 << 20,
        "{} blocks",
        disk.f_bavail
    );
    for zone in &zones {
        zone.remove("/first").ok();
    }
    node.cli()
        .ok(["retention", "set", "/**", "--max-age", "1s"]);
    node.cli().ok(["rm", "/large"]);
    collect_until_written(&node, 1 << 20);
}

/// A zone that would be created in the reserve is refused, and its name stays free.
#[test]
fn a_new_zone_does_not_use_the_reserve() {
    let home = Home::new();
    let node = home.start_through(&over_a_disk_of("24m", "8MiB"));
    let create = || {
        node.http()
            .post("/api/v2/zones", &serde_json::json!({ "name": "new" }))
    };
    let ballast = Ballast::new(&node, &home, 7 << 20);
    refused(
        &create(),
        413,
        "limit_exceeded",
        &["nearly full", "new zone"],
    );
    ballast.remove();
    create().ok();
}
