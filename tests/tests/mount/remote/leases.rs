//! Checks that a remote mount answers from its cache under directory leases, and still reports the
//! same state as the node.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::cell::Cell;
use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use nexus_client::At;
use nexus_tests::{Home, Node};
use rustix::process::Signal;

use super::{Remote, eventually, requests};

/// Returns the number of requests of a mount that only ask about names and attributes.
fn questions(node: &Node<'_>) -> usize {
    let methods = [
        "Lookup",
        "GetAttributes",
        "ReadDirectory",
        "ParentOf",
        "LeaseDirectory",
    ];
    requests(node, &methods)
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.collect()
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
    let (remote, client) = (Remote::mount(node.cli()), node.client().await);
    let (directory, made) = (remote.path("new"), Cell::new(0));
    fs::create_dir(&directory).unwrap();
    fill(&directory, &made, 300);
    // Three a file, were nothing known.
    assert!(questions(&node) < 60, "{}", questions(&node));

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

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_attributes_of_a_new_file_before_its_close_are_those_that_it_keeps() {
    let home = Home::new();
    let node = home.start();
    let (remote, client) = (Remote::mount(node.cli()), node.client().await);
    fs::create_dir(remote.path("new")).unwrap();
    for name in (0..20).map(|n| format!("new/{n}")) {
        let mut file = fs::File::create(remote.path(&name)).unwrap();
        file.write_all(name.as_bytes()).unwrap();
        let here = file.metadata().unwrap();
        drop(file);
        let there = client
            .stat(&format!("/{name}"), At::latest())
            .await
            .unwrap();
        let modified = here.mtime() * 1_000_000_000 + here.mtime_nsec();
        let changed = here.ctime() * 1_000_000_000 + here.ctime_nsec();
        assert_eq!(
            (here.len(), modified, changed),
            (there.size, there.modified.0, there.changed.0)
        );
    }
    // Two a file, were the bytes sent before the close.
    assert!(requests(&node, &["Write"]) < 30);
    remote.unmount();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn attributes_that_are_set_before_the_close_reach_the_node_with_the_writes() {
    let home = Home::new();
    let node = home.start();
    let (remote, client) = (Remote::mount(node.cli()), node.client().await);
    fs::create_dir(remote.path("new")).unwrap();
    let set_mode = |file: &fs::File, mode| {
        let permissions = fs::Permissions::from_mode(mode);
        file.set_permissions(permissions).unwrap();
    };
    let begin = |name: &str| {
        let mut options = fs::File::options();
        options.write(true).create_new(true).mode(0o600);
        let mut file = options.open(remote.path(&format!("new/{name}"))).unwrap();
        file.write_all(b"first").unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(7))
            .unwrap();
        set_mode(&file, 0o755);
        file
    };

    let file = begin("closed");
    let here = file.metadata().unwrap();
    drop(file);
    let there = client.stat("/new/closed", At::latest()).await.unwrap();
    assert_eq!((here.mode() & 0o7777, here.mtime()), (0o755, 7));
    assert_eq!(
        (there.mode, there.modified.0, there.size),
        (0o755, 7_000_000_000, 5)
    );
    assert_eq!(
        here.ctime() * 1_000_000_000 + here.ctime_nsec(),
        there.changed.0
    );

    // A later write replaces the time, and a large one is sent before the close.
    for (name, bytes) in [("small", 1), ("large", 3 << 20)] {
        begin(name).write_all(&vec![1; bytes]).unwrap();
        let path = format!("/new/{name}");
        let there = client.stat(&path, At::latest()).await.unwrap();
        assert_eq!((there.mode, there.size), (0o755, 5 + bytes as u64));
        assert!(there.modified.0 > 7_000_000_000);
    }

    // Taking access away does not wait for the close.
    let file = begin("private");
    set_mode(&file, 0o700);
    let there = client.stat("/new/private", At::latest()).await.unwrap();
    assert_eq!((there.mode, there.modified.0), (0o700, 7_000_000_000));
    drop(file);
    remote.unmount();
}

#[test]
fn a_fresh_mount_fetches_attributes_a_directory_at_a_time() {
    let home = Home::new();
    let node = home.start();
    let paths = (0..200).map(|n| format!("tree/{}/{n}", n % 4));
    let paths: Vec<_> = paths.collect();
    for path in &paths {
        node.http().write(&format!("/{path}"), path.clone()).ok();
    }
    let remote = Remote::mount(node.cli());
    for path in &paths {
        let size = fs::metadata(remote.path(path)).unwrap().len();
        assert_eq!(size, path.len() as u64);
    }
    assert_eq!(names(&remote.path("tree/3")).len(), 50);
    assert!(questions(&node) < 60, "{}", questions(&node));
    remote.unmount();
}

/// The kernel has never heard of these names, so what it finds comes from the mount's cache.
#[test]
fn a_change_that_another_client_was_answered_for_shows_at_once() {
    let home = Home::new();
    let node = home.start();
    let remote = Remote::mount(node.cli());
    for round in 0..10 {
        for name in ["changed", "removed"] {
            node.http().write(&format!("/{round}/{name}"), "old").ok();
        }
        let directory = remote.path(&round.to_string());
        fill(&directory, &Cell::new(0), 3);
        node.http()
            .write(&format!("/{round}/changed"), "longer")
            .ok();
        assert_eq!(fs::metadata(directory.join("changed")).unwrap().len(), 6);
        let (new, removed) = (format!("/{round}/new"), format!("/{round}/removed"));
        match round % 2 {
            0 => drop(node.http().write(&new, "x").ok()),
            _ => drop(node.cli().ok(["mv", &removed, &new])),
        }
        assert!(directory.join("new").exists());
        assert_eq!(directory.join("removed").exists(), round % 2 == 0);
    }
    remote.unmount();
}

#[test]
fn a_removed_directory_is_gone_at_once_for_a_program_below_it() {
    let home = Home::new();
    let node = home.start();
    for name in ["listed", "unseen"] {
        node.http().write(&format!("/a/b/{name}"), "x").ok();
    }
    let remote = Remote::mount(node.cli());
    let below = fs::File::open(remote.path("a/b")).unwrap();
    let stat = |name| rustix::fs::statat(&below, name, rustix::fs::AtFlags::empty());
    assert!(stat("listed").is_ok() && stat("missing").is_err());
    node.cli().ok(["rm", "-r", "/a"]);
    assert!(stat("unseen").is_err());
    drop(below);
    remote.unmount();
}

#[test]
fn a_mount_that_stalls_with_a_lease_stops_nobody() {
    let home = Home::new();
    let node = home.start();
    let remote = Remote::mount(node.cli());
    let (directory, made) = (remote.path("stalled"), Cell::new(0));
    fs::create_dir(&directory).unwrap();
    fill(&directory, &made, 3);
    remote.signal(Signal::STOP);
    node.http().write("/stalled/theirs", "x").ok();
    remote.signal(Signal::CONT);
    eventually("it appears", || directory.join("theirs").exists());
    remote.unmount();
}

#[test]
fn two_mounts_that_fill_one_directory_create_each_name_once() {
    let home = Home::new();
    let node = home.start();
    let mounts = [Remote::mount(node.cli()), Remote::mount(node.cli())];
    fs::create_dir(mounts[0].path("shared")).unwrap();
    let directories = mounts.each_ref().map(|mount| mount.path("shared"));
    let created = std::thread::scope(|scope| {
        let workers = directories.each_ref().map(|directory| {
            scope.spawn(move || {
                let create = |n: &usize| fs::File::create_new(directory.join(n.to_string()));
                (0..100).filter(|n| create(n).is_ok()).count()
            })
        });
        workers.map(|worker| worker.join().unwrap())
    });
    assert_eq!(created.iter().sum::<usize>(), 100);
    for directory in &directories {
        eventually("all appear", || names(directory).len() == 100);
    }
    mounts.into_iter().for_each(Remote::unmount);
}
