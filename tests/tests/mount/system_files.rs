//! Tests the `/__sys__` directory in a node's own mount and in a remote mount.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nexus_tests::{Home, sh};

use super::remote::{Remote, eventually, reads};

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "\n");

#[track_caller]
fn kind<T>(result: io::Result<T>) -> ErrorKind {
    result.err().expect("an error").kind()
}

fn is_readable_and_read_only(root: &Path) {
    let top = root.join("__sys__");
    assert_eq!(
        sh(root, "ls __sys__"),
        "cluster-member\nfeatures\ninstance\nsettings\nversion"
    );
    assert_eq!(sh(root, "cat __sys__/version"), VERSION.trim());
    assert_eq!(
        sh(&top, "cd settings; cat log.slow ../cluster-member"),
        "1s\nfalse"
    );
    let version = fs::metadata(top.join("version")).expect("it is shown");
    assert_eq!(
        (version.len(), version.mode() & 0o777),
        (VERSION.len() as u64, 0o400)
    );
    assert_eq!(
        kind(fs::read(top.join("settings/none"))),
        ErrorKind::NotFound
    );

    fs::create_dir(root.join("a")).expect("it is mounted");
    for change in [
        fs::write(top.join("version"), "0"),
        fs::write(top.join("new"), "text"),
        fs::create_dir(top.join("new")),
        fs::remove_file(top.join("version")),
        fs::remove_dir(&top),
        fs::rename(&top, root.join("b")),
        fs::rename(root.join("a"), &top),
    ] {
        assert_eq!(kind(change), ErrorKind::ReadOnlyFilesystem);
    }
    assert_eq!(kind(fs::create_dir(&top)), ErrorKind::AlreadyExists);
    assert_eq!(kind(fs::write(&top, "text")), ErrorKind::IsADirectory);
    assert_eq!(sh(root, "ls -A"), "a");
    assert!(!root.join(".nexus/at/latest/__sys__").exists());
}

#[test]
fn the_mount_of_the_node_shows_them() {
    let home = Home::new();
    let mounted = home.mount();
    is_readable_and_read_only(mounted.root());
    mounted.unmount();
}

#[test]
fn a_mount_over_the_network_shows_them() {
    let home = Home::new();
    let node = home.start();
    let mounted = Remote::mount(node.cli());
    is_readable_and_read_only(mounted.root());
    mounted.unmount();
}

#[test]
fn only_administrators_see_them_and_a_stored_directory_hides_them() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let key = cli.ok(["keys", "create", "writer", "--rights", "read-write"]);
    let (admin, writer) = (
        Remote::mount(node.cli()),
        Remote::mount(node.cli_with(key.trim())),
    );
    let version = admin.root().join("__sys__/version");
    assert!(reads(&version, VERSION));
    assert_eq!(
        kind(fs::read_dir(writer.root().join("__sys__"))),
        ErrorKind::NotFound
    );

    sh(
        writer.root(),
        "mkdir __sys__; printf mine > __sys__/version",
    );
    eventually("the stored file shows", || reads(&version, "mine"));
    assert_eq!(
        sh(admin.root(), "ls . __sys__"),
        ".:\n__sys__\n\n__sys__:\nversion"
    );
    sh(admin.root(), "mv __sys__ old");
    eventually("the node's file shows again", || reads(&version, VERSION));
    admin.unmount();
    writer.unmount();
}
