//! Checks that a remote mount sends fewer lookups while a program creates many files in one
//! directory, and still reports the same state as the node.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use nexus_client::At;
use nexus_tests::{Home, Node};

use super::{Remote, eventually};

/// Returns the number of lookup and attribute requests that the node has handled.
fn questions(node: &Node<'_>) -> usize {
    let metrics = node.http().get("/metrics").ok().text();
    let counts = metrics.lines().filter(|line| {
        line.starts_with("nexus_requests_total")
            && (line.contains("Inodes/Lookup") || line.contains("Inodes/GetAttributes"))
    });
    let count = |line: &str| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap();
    counts.map(count).sum()
}

/// Creates `count` more files.
fn fill(directory: &Path, made: &Cell<usize>, count: usize) {
    for _ in 0..count {
        fs::write(
            directory.join(made.replace(made.get() + 1).to_string()),
            "x",
        )
        .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn new_files_take_no_questions_and_their_directory_is_as_the_node_has_it() {
    let home = Home::new();
    let node = home.start();
    let (remote, client) = (
        Remote::mount_with(node.cli(), &["--relaxed"]),
        node.client().await,
    );
    let (directory, made) = (remote.path("new"), Cell::new(0));
    fs::create_dir(&directory).unwrap();
    fill(&directory, &made, 300);
    // Three a file, were nothing known.
    assert!(questions(&node) < 300, "{}", questions(&node));

    let changes: [&dyn Fn(); 5] = [
        &|| {},
        &|| fs::remove_file(directory.join("0")).unwrap(),
        &|| fs::rename(directory.join("1"), directory.join("moved")).unwrap(),
        &|| fs::hard_link(directory.join("2"), directory.join("linked")).unwrap(),
        &|| fs::set_permissions(&directory, fs::Permissions::from_mode(0o2750)).unwrap(),
    ];
    for change in changes {
        fill(&directory, &made, 10);
        change();
        let here = fs::metadata(&directory).unwrap();
        let there = client.stat("/new", At::latest()).await.unwrap();
        let modified = here.mtime() * 1_000_000_000 + here.mtime_nsec();
        assert_eq!(
            (modified, here.mode() & 0o7777),
            (there.modified.0, there.mode)
        );
    }
    remote.unmount();
}

#[test]
fn what_others_make_shows_in_a_directory_that_is_being_filled() {
    let home = Home::new();
    let node = home.start();
    let remote = Remote::mount_with(node.cli(), &["--relaxed"]);
    let (directory, made) = (remote.path("new"), Cell::new(0));
    fs::create_dir(&directory).unwrap();
    node.http().write("/new/first", "x").ok();
    assert!(directory.join("first").exists(), "at once, while it is not");

    let directory = remote.path("newer");
    fs::create_dir(&directory).unwrap();
    fill(&directory, &made, 20);
    node.http().write("/newer/theirs", "x").ok();
    eventually("it appears", || {
        fill(&directory, &made, 1);
        directory.join("theirs").exists()
    });
    remote.unmount();
}
