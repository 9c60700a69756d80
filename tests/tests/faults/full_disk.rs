//! Tests for a node whose disk is full.

use std::fs::File;
use std::io::Write;

use nexus_tests::{Polling, sh};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::json;

use super::*;

/// Returns a command prefix that mounts a tmpfs of `size` over the node's home folder. Only the
/// node sees the tmpfs, which disappears when the node exits. `reserve` is the space that the node
/// reserves for deletions.
pub(super) fn over_a_disk_of<'a>(size: &'a str, reserve: &'a str) -> [&'a str; 10] {
    const MOUNT: &str = r#"mount -t tmpfs -o "size=$1" small "$HOME" &&
        export NEXUS_DISK_RESERVE="$2" && shift 2 && exec "$@""#;
    [
        "unshare",
        "--user",
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        MOUNT,
        "sh",
        size,
        reserve,
    ]
}

/// The space that the node reserves for deletions.
const RESERVE: u64 = 64 << 20;

/// Returns the path by which this process reaches a path in the node's mount namespace.
pub(super) fn as_seen_by(node: &Node<'_>, path: &Path) -> PathBuf {
    format!("/proc/{}/root{}", node.process().id(), path.display()).into()
}

/// A file next to the data folder that occupies disk space until it is removed.
pub(super) struct Ballast(PathBuf);

impl Ballast {
    /// Leaves `left` bytes of room.
    pub(super) fn new(node: &Node<'_>, home: &Home, left: u64) -> Self {
        let root = as_seen_by(node, home.folder());
        let path = root.join("ballast");
        let mut file = File::create(&path).expect("there is room");
        // Measure each time, because the node may free a spare log segment meanwhile.
        let excess = || {
            let disk = rustix::fs::statvfs(&root).expect("the disk is there");
            (disk.f_bavail * disk.f_frsize).saturating_sub(left)
        };
        while let piece @ 1.. = excess().min(1 << 20) {
            let zeros = vec![0; usize::try_from(piece).expect("it is small")];
            file.write_all(&zeros).expect("there is room");
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "the node reuses a reading of the free space for this long"
        )]
        std::thread::sleep(std::time::Duration::from_millis(100));
        Self(path)
    }

    pub(super) fn remove(self) {
        fs::remove_file(self.0).expect("it was made");
    }
}

/// A node on a full disk says so, keeps what there is, and goes on once there is room. A full disk
/// is told before anything changes, what there is can be read and removed, and writes go on once
/// there is room.
#[test]
fn a_full_disk_is_told_keeps_what_there_is_and_is_over_once_there_is_room() {
    let home = Home::new();
    let node = home.start_through(&over_a_disk_of("192m", "64MiB"));
    let http = node.http();
    let kept = Random::new(2).content(3 << 20);
    http.write("/kept", kept.clone()).ok();
    http.write("/spare", "to be removed").ok();
    let before = http.revision();

    let upload = http.request("PUT", "/api/v2/files/too-large");
    let upload = upload.send_stream(1 << 30, Random::new(3));
    refused(
        &upload,
        413,
        "limit_exceeded",
        &["nearly full", "free some space"],
    );
    assert_eq!(
        (http.revision(), http.read("/too-large").status),
        (before, 404)
    );
    node.cli().ok(["gc"]);
    // The store removes the files in the background, which would make room beside the ballast.
    let objects = as_seen_by(&node, &home.data().join("objects"));
    Polling::by_process().until("only the blobs of /kept are left", || {
        let sizes = sh(
            &objects,
            "find blobs staged -type f -printf '%s\\n' 2>/dev/null || true",
        );
        let sizes = sizes.lines().filter_map(|size| size.parse::<usize>().ok());
        sizes.sum::<usize>() <= kept.len()
    });

    let ballast = Ballast::new(&node, &home, RESERVE / 2);
    for content in [Random::new(4).content(10), Random::new(4).content(50_000)] {
        let write = http.write("/new", content);
        refused(
            &write,
            413,
            "limit_exceeded",
            &["nearly full", "free some space"],
        );
        assert_eq!(write.json()["error"]["outcome"], "not_applied");
    }
    assert_eq!(
        node.cli().run(["write", "/new", "x"]).status.code(),
        Some(6)
    );
    assert_eq!(http.read("/new").status, 404);
    assert_eq!(http.read("/kept").ok().body, kept);
    http.remove("/spare").ok();

    ballast.remove();
    http.write("/new", "there is room").ok();
    http.write("/large", Random::new(5).content(20 << 20)).ok();
    assert!(node.cli().ok(["verify"]).contains("all is well"));
    assert!(node.stop().success());
}

/// The largest file that the process may write from now on.
fn limit_files_to(process: &Process, bytes: u64) {
    let pid = i32::try_from(process.id()).ok().and_then(Pid::from_raw);
    let limit = Rlimit {
        current: Some(bytes),
        maximum: None,
    };
    prlimit(pid, Resource::Fsize, limit).expect("it is our own process");
}

/// A metastore that cannot grow says so and loses nothing. A metastore that cannot grow says so and
/// stops; after a restart every batch is there whole or not at all.
#[test]
fn a_metastore_that_cannot_grow_says_so_and_loses_nothing() {
    // Above the largest segment of the object store's journal.
    const FILE_BYTES_MAX: u64 = 34 << 20;
    let home = Home::new();
    let node = home.start();
    let http = node.http();
    limit_files_to(node.process(), FILE_BYTES_MAX);
    let batch = |number: u64| {
        let text = "x".repeat(8000);
        let write =
            |file| json!({"op": "write", "path": format!("/{number}-{file}"), "content": text});
        let steps: Vec<_> = (0..250).map(write).collect();
        http.post("/api/v2/batch", &json!({ "steps": steps }))
    };
    let mut written = 0;
    let refusal = loop {
        let answer = batch(written);
        if answer.status != 200 {
            break answer;
        }
        written += 1;
        assert!(written < 100, "the limit has no effect");
    };
    refused(
        &refusal,
        413,
        "limit_exceeded",
        &["disk is full", "restart the node"],
    );
    let may_be_there = refusal.json()["error"]["outcome"] == "unknown";
    let next = http.write("/next", "x");
    refused(&next, 503, "unavailable", &["stopped", "restart the node"]);
    node.stop();

    let node = home.start();
    let usage = node.http().get("/api/v2/usage?path=/").ok().json();
    let files = usage["files"].as_u64().expect("it is a number");
    let possible = written..=written + u64::from(may_be_there);
    assert_eq!(files % 250, 0, "half a batch is there");
    assert!(
        possible.contains(&(files / 250)),
        "{files} files after {written} batches"
    );
    assert!(node.cli().ok(["verify"]).contains("all is well"));
    node.http().write("/next", "there is room").ok();
    assert!(node.stop().success());
}

/// A blob that cannot be written is told, and nothing else suffers.
#[test]
fn a_blob_that_cannot_be_written_is_told_and_nothing_else_suffers() {
    let home = Home::new();
    // A new metastore file has 1 MiB, and closing it trims it to far below the limit.
    assert!(home.start().stop().success());
    let node = home.start();
    let http = node.http();
    http.write("/kept", "kept").ok();
    // Less than most chunks, which have files of their own; the metastore is smaller still.
    limit_files_to(node.process(), 700 << 10);
    let content = Random::new(6).content(20 << 20);
    refused(
        &http.write("/large", content.clone()),
        413,
        "limit_exceeded",
        &["disk is full"],
    );
    assert_eq!(http.read("/large").status, 404);
    http.write("/small", "small").ok();
    limit_files_to(node.process(), u64::MAX);
    http.write("/large", content.clone()).ok();
    assert_eq!(http.read("/large").ok().body, content);
    assert_eq!(http.read("/kept").ok().body, b"kept");
    assert!(node.cli().ok(["verify"]).contains("all is well"));
    assert!(node.stop().success());
}
