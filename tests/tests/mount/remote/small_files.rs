//! Checks that a mount fetches small files many at a time, and that no program can tell.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::fs::{self, File};
use std::io::read_to_string;
use std::os::unix::fs::PermissionsExt;

use nexus_client::{At, Durability};
use nexus_tests::{Home, Node};

use super::{Remote, eventually, reads, requests};
use crate::sharing::{key, ok};

fn fill(node: &Node<'_>, files: usize) {
    for name in (0..files).map(|number| format!("d/{number:03}")) {
        node.http().write(&format!("/{name}"), name).ok();
    }
}

fn read_the_first(remote: &Remote, files: usize) {
    for name in (0..files).map(|number| format!("d/{number:03}")) {
        assert_eq!(fs::read_to_string(remote.path(&name)).unwrap(), name);
    }
}

#[test]
fn reading_a_directory_of_small_files_takes_few_requests() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 200);
    let remote = Remote::mount(node.cli());
    read_the_first(&remote, 200);
    // One a file, were each opened by itself.
    let made = requests(&node, &["Open", "Read\""]);
    assert!(made < 100, "{made}");
    remote.unmount();
}

#[test]
fn files_that_were_fetched_ahead_show_later_changes_and_outlive_their_names() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 20);
    let remote = Remote::mount(node.cli());
    read_the_first(&remote, 8);
    let open = File::open(remote.path("d/010")).unwrap();
    node.http().write("/d/011", "THEIR").ok();
    assert!(reads(&remote.path("d/011"), "THEIR"));
    fs::write(remote.path("d/012"), "OURS!").unwrap();
    assert!(reads(&remote.path("d/012"), "OURS!"));
    node.http().remove("/d/010").ok();
    eventually("the name goes", || !remote.path("d/010").exists());
    assert_eq!(read_to_string(open).unwrap(), "d/010");
    remote.unmount();
}

#[test]
fn a_revocation_reaches_the_files_that_were_fetched_ahead() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 20);
    let remote = Remote::mount(node.cli_with(&key(&node, "eve")));
    read_the_first(&remote, 8);
    ok(&node.cli(), "restrict /d");
    fs::read(remote.path("d/010")).unwrap_err();
    remote.unmount();
}

#[test]
fn files_that_are_read_again_and_again_show_changes_and_outlive_their_names() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 8);
    let remote = Remote::mount(node.cli());
    (0..4).for_each(|_| read_the_first(&remote, 8));
    let [closed, open] = [(); 2].map(|()| File::open(remote.path("d/005")).unwrap());
    drop(closed);
    node.http().write("/d/006", "THEIR").ok();
    assert!(reads(&remote.path("d/006"), "THEIR"));
    fs::write(remote.path("d/007"), "OURS!").unwrap();
    assert!(reads(&remote.path("d/007"), "OURS!"));
    node.http().remove("/d/005").ok();
    eventually("the name goes", || !remote.path("d/005").exists());
    assert_eq!(read_to_string(open).unwrap(), "d/005");
    remote.unmount();
}

#[test]
fn a_revocation_reaches_the_files_that_are_read_again_and_again() {
    let home = Home::new();
    let node = home.start();
    fill(&node, 8);
    let remote = Remote::mount(node.cli_with(&key(&node, "eve")));
    (0..4).for_each(|_| read_the_first(&remote, 8));
    ok(&node.cli(), "restrict /d");
    fs::read(remote.path("d/005")).unwrap_err();
    remote.unmount();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_node_opens_only_small_files_ahead_and_none_that_a_hook_would_hear_of() {
    let home = Home::new();
    let hook = home.folder().join("allow");
    fs::write(&hook, "#!/bin/sh\n").unwrap();
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755)).unwrap();
    let node = home.start_with(&[("NEXUS_HOOKS_PROGRAMS", home.folder().to_str().unwrap())]);
    fill(&node, 1);
    node.http().write("/large", vec![0; 64 << 10]).ok();
    let (client, mut inos) = (node.client().await, vec![999_999]);
    for path in ["/d", "/large", "/d/000"] {
        inos.push(client.stat(path, At::latest()).await.unwrap().ino);
    }
    let inodes = client.inodes(Durability::Sync);
    let opened = inodes.open_ahead(inos.clone()).await.unwrap();
    assert_eq!(
        Vec::from_iter(opened.into_iter().map(|it| it.head)),
        ["d/000"]
    );
    inodes.open_ahead(vec![inos[3]; 49]).await.unwrap_err();
    ok(&node.cli(), "hooks add audit allow --after read");
    assert_eq!(inodes.open_ahead(inos).await.unwrap(), []);
}
