//! The restore drill. On each deployment, it executes the manual's commands to back up under load,
//! to restore after everything is lost, and to run a copy beside the restored system.

use std::ops::RangeInclusive;
use std::thread;

use nexus_tests::http::{Answer, Request, file};
use nexus_tests::{Cli, Home, Http, Polling};
use serde_json::json;

use super::{Folder, large};
use crate::sharing::ok;
use system::{Contents, Metadata, System, manual};

mod system;

/// The number of rounds that the client completes before the backup begins.
const ROUNDS_BEFORE: u64 = 3;

#[test]
fn a_single_node_passes() {
    drill(Metadata::Disk, Contents::WithMetadata, None);
}

#[test]
fn a_node_with_a_bucket_passes() {
    drill(Metadata::Disk, Contents::Bucket, None);
}

#[test]
fn a_cluster_passes() {
    drill(Metadata::Raft, Contents::WithMetadata, None);
}

#[test]
fn a_cluster_with_a_bucket_passes() {
    drill(Metadata::Raft, Contents::Bucket, None);
}

#[test]
fn nodes_on_postgresql_pass() {
    drill(Metadata::Postgres, Contents::WithMetadata, None);
}

#[test]
fn nodes_on_postgresql_with_a_bucket_pass() {
    drill(Metadata::Postgres, Contents::Bucket, None);
}

#[test]
fn one_site_of_two_passes() {
    drill(
        Metadata::Disk,
        Contents::WithMetadata,
        Some(&Home::new().start().cli()),
    );
}

fn drill(metadata: Metadata, contents: Contents, other_site: Option<&Cli>) {
    let backups = Folder::new();
    let mut lost = System::new(metadata, contents, backups.name(), "");
    lost.install();
    if let Some(other) = other_site {
        ok(other, "zones create team --at /team");
        ok(other, "zones consistency team eventual");
        let invitation = ok(other, "zones share /team --replica");
        lost.ok(&format!(
            "nexus zones join {invitation} /team --replica --known-as branch"
        ));
        exchange(&lost, other, "before");
    }
    let told = back_up_under_load(&lost);
    let (last_revision, key) = (write(&lost.http(), "/projects/later", 0), lost.key.clone());
    drop(lost);

    let mut live = System::new(metadata, contents, backups.name(), &key);
    live.follow(match metadata {
        Metadata::Raft => manual("Restore a cluster"),
        _ => manual("Restore a node"),
    });
    live.add_member();
    let rounds = rounds_in(&live);
    assert!(told.contains(&rounds), "{rounds} is not in {told:?}");
    // The backup may hold any stage of the split, and the work must be able to resume.
    live.split("/projects");
    assert!(work(&live.http(), rounds) > last_revision);
    if let Some(other) = other_site {
        exchange(&live, other, "restored");
    }

    let mut copy = System::new(metadata, contents, backups.name(), &key);
    copy.follow(commands_for_a_copy(metadata));
    assert_eq!(rounds_in(&copy), rounds);
    copy.ok(&format!("nexus rm {}", order(rounds)));
    // The command reports a failure if the copy's own scheduled backup still holds the content.
    Polling::by_process().until("the file is erased", || {
        copy.try_once("nexus erase --yes /projects/0");
        let read = copy.http().request("GET", &file("/projects/0")).try_send();
        read.is_ok_and(|it| it.status == 404)
    });
    if let Some(other) = other_site {
        copy.ok("nexus rm /team/before");
        exchange(&live, other, "beside");
        ok(other, "cat /team/before");
    }
    assert_eq!(rounds_in(&live), rounds + 1);
}

fn commands_for_a_copy(metadata: Metadata) -> Vec<String> {
    if metadata != Metadata::Raft {
        return manual("Restore a copy");
    }
    let mut commands = manual("Restore a cluster");
    commands[0].push_str(" --copy");
    commands
}

/// Backs up while a client works and a directory is split off. Returns the numbers of rounds that the
/// client had completed when the backup began, and after it had ended.
fn back_up_under_load(system: &System) -> RangeInclusive<u64> {
    let http = system.http();
    for zone in ["inbox", "done"] {
        system.ok(&format!("nexus zones create {zone} --at /{zone}"));
    }
    system.ok("nexus mkdir -p /projects");
    write(&http, &order(0), 0);
    for round in 0..ROUNDS_BEFORE {
        work(&http, round);
    }
    thread::scope(|scope| {
        scope.spawn(|| system.split("/projects"));
        let backup = scope.spawn(|| system.back_up(&manual("Backup and restore")[0]));
        let (mut rounds, pace) = (ROUNDS_BEFORE, Polling::by_request());
        while !backup.is_finished() && pace.pause() {
            work(&http, rounds);
            rounds += 1;
        }
        ROUNDS_BEFORE..=rounds
    })
}

/// Returns the path of the order after this many rounds.
fn order(rounds: u64) -> String {
    let zone = if rounds.is_multiple_of(2) {
        "inbox"
    } else {
        "done"
    };
    format!("/{zone}/{rounds}")
}

/// Does one round: writes a file, and then moves the order to the other zone. Returns the revision
/// of the write.
fn work(http: &Http, round: u64) -> u64 {
    let revision = write(http, &format!("/projects/{round}"), round);
    let rename = json!({"from": order(round), "to": order(round + 1)});
    send(|| {
        http.request("POST", "/api/v2/rename")
            .header("idempotency-key", &format!("{round}-{revision}"))
            .json(&rename)
    });
    revision
}

/// Checks that the system holds the client's work up to one instant. Returns the number of rounds.
fn rounds_in(system: &System) -> u64 {
    let http = system.http();
    let read = |path: &str| send(|| http.request("GET", &file(path))).body;
    let orders = format!(
        "{} {}",
        system.ok("nexus ls /inbox"),
        system.ok("nexus ls /done")
    );
    let rounds: u64 = orders
        .trim()
        .parse()
        .unwrap_or_else(|_| panic!("not exactly one order: {orders}"));
    assert!(read(&order(rounds)) == large(0));
    let files = system.ok("nexus ls /projects").lines().count() as u64;
    assert!(
        (rounds..=rounds + 1).contains(&files),
        "{files} files after {rounds} rounds"
    );
    for round in 0..files {
        assert!(
            read(&format!("/projects/{round}")) == large(round),
            "{round}"
        );
    }
    rounds
}

/// Sends a file to the other site, and receives one from it.
fn exchange(system: &System, other: &Cli, name: &str) {
    let path = format!("/team/{name}");
    system.ok(&format!("nexus write {path} text"));
    Polling::by_process().until(&path, || other.run(["cat", &path]).status.success());
    ok(other, &format!("write {path}-reply text"));
    system.ok(&format!("nexus cat {path}-reply"));
}

fn write(http: &Http, path: &str, seed: u64) -> u64 {
    let written = send(|| http.request("PUT", &file(path)).body(large(seed)));
    written.json()["revision"].as_u64().unwrap()
}

/// Repeats a request while the system is unavailable, and asserts that it succeeds.
#[track_caller]
fn send(request: impl Fn() -> Request) -> Answer {
    let polling = Polling::by_request();
    loop {
        match request().try_send() {
            Ok(answer) if answer.status != 503 => return answer.ok(),
            failed => assert!(polling.pause(), "{:?}", failed.map(|it| it.text())),
        }
    }
}
