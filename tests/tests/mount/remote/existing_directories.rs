//! Tests a relaxed mount that defers changes in directories which were there before it.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;

use nexus_tests::{Home, Node, sh};
use rustix::process::Signal;

use super::{Remote, eventually, reads, requests};

/// Writes a file named `old` into a directory, and mounts the zone afterwards.
fn mount_after(node: &Node<'_>, directory: &str) -> Remote {
    node.http().write(&format!("/{directory}/old"), "old").ok();
    Remote::mount_with(node.cli(), &["--relaxed"])
}

/// Changes enough names for the mount to lease the directory, and leaves it as it was.
fn keep_busy(directory: &Path) {
    for _ in 0..12 {
        File::create_new(directory.join("busy")).unwrap();
        fs::remove_file(directory.join("busy")).unwrap();
    }
}

#[test]
fn a_save_takes_no_lease_and_many_changes_do() {
    let home = Home::new();
    let node = home.start();
    let remote = mount_after(&node, "top");
    let top = remote.path("top");
    sh(&top, "echo new > new; mv old old~; mv new old; rm old~");
    assert_eq!(requests(&node, &["LeaseSubtree"]), 0);
    eventually("a change is deferred", || {
        keep_busy(&top);
        requests(&node, &["ApplyDeferred"]) > 0
    });
    remote.unmount();
    assert_eq!(node.cli().ok(["ls", "/top"]).lines().count(), 1);
    assert_eq!(node.http().read("/top/old").text(), "new\n");
}

#[test]
fn existing_files_behave_as_on_a_disk() {
    let home = Home::new();
    let node = home.start();
    let disk = tempfile::tempdir().unwrap();
    let prepare = "mkdir -p top/full top/empty; cd top
        for name in read held grown moved replaced linked full/file; do echo $name > $name; done
        ln linked ../link; ln -s read symlink";
    let work = r#"python3 - <<'END'
import os
os.chdir("top")
held = os.open("held", os.O_RDWR | os.O_APPEND)
for _ in range(12): open("busy", "x").close(); os.unlink("busy")
os.write(held, b"more"); print(os.stat("held").st_size); os.close(held)
read = os.open("read", os.O_RDONLY); os.unlink("read"); print(os.read(read, 9))
with open("grown", "a") as file: file.write("more")
print(os.stat("grown").st_size)
os.rename("moved", "replaced"); os.chmod("replaced", 0o600)
os.unlink("linked"); print(os.stat("../link").st_nlink)
os.rename("symlink", "full/symlink"); os.rmdir("empty")
try: os.rmdir("full")
except OSError as error: print(error.errno)
os.unlink("full/file"); os.unlink("full/symlink"); os.rmdir("full")
os.makedirs("new/below"); os.rename("new", "placed"); open("placed/below/file", "x").close()
os.rename("placed/below", "below"); print(sorted(os.listdir("placed") + os.listdir("below")))
os.mkdir("full"); os.rename("grown", "full/grown"); os.rename("../top", "../renamed")
open("last", "x").close()
END"#;
    let list = "find . -name .nexus -prune -o -type f -printf '%p %m %n ' -exec cat {} ';' -printf '\\n' \
        -o -print | sort";
    let before = Remote::mount(node.cli());
    sh(before.root(), prepare);
    before.unmount();
    sh(disk.path(), prepare);

    let remote = Remote::mount_with(node.cli(), &["--relaxed"]);
    assert_eq!(sh(remote.root(), work), sh(disk.path(), work));
    assert_eq!(sh(remote.root(), list), sh(disk.path(), list));
    remote.unmount();
    let after = Remote::mount(node.cli());
    assert_eq!(sh(after.root(), list), sh(disk.path(), list));
    after.unmount();
}

#[test]
fn a_lock_file_and_a_move_are_seen_across_mounts() {
    let home = Home::new();
    let local = home.mount_point();
    fs::create_dir(&local).unwrap();
    let node = home.start_with(&[("NEXUS_MOUNT_DIRECTORY", local.to_str().unwrap())]);
    let other = Remote::mount(node.cli());
    for (number, root) in [other.root(), local.as_path()].into_iter().enumerate() {
        // A mount requests no lease for a while after a recall, so each case has its own.
        let name = format!("locked{number}");
        let remote = mount_after(&node, &name);
        let (ours, theirs) = (remote.path(&name), root.join(&name));
        keep_busy(&ours);
        fs::remove_file(ours.join("old")).unwrap();
        File::create_new(ours.join("lock")).unwrap();
        let refused = File::create_new(theirs.join("lock")).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::AlreadyExists);
        assert!(File::open(theirs.join("old")).is_err());
        remote.unmount();

        let name = format!("moved{number}");
        let remote = mount_after(&node, &format!("{name}/top"));
        let ours = remote.path(&format!("{name}/top"));
        keep_busy(&ours);
        assert!(reads(&ours.join("old"), "old"));
        fs::rename(root.join(&name), root.join(format!("{name}.former"))).unwrap();
        assert!(File::open(ours.join("old")).is_err());
        remote.unmount();
    }
    other.unmount();
    assert!(node.stop().success());
}

fn remove_old(top: &Path) {
    fs::remove_file(top.join("old")).unwrap();
}

fn replace_old(top: &Path) {
    fs::write(top.join("new"), "replaced").unwrap();
    fs::rename(top.join("new"), top.join("old")).unwrap();
}

fn fill_new_directory(top: &Path) {
    fs::create_dir(top.join("empty/new")).unwrap();
    fs::write(top.join("empty/new/file"), "new").unwrap();
}

fn append_to_old(top: &Path) -> String {
    let mut options = File::options();
    let file = options.create(true).append(true).open(top.join("old"));
    file.unwrap().write_all(b" and mine").unwrap();
    read_old(top)
}

fn overwrite_old(top: &Path) -> String {
    fs::write(top.join("old"), "mine").unwrap();
    read_old(top)
}

fn read_old(top: &Path) -> String {
    fs::read_to_string(top.join("old")).unwrap_or_else(|error| error.to_string())
}

fn read_new(top: &Path) -> String {
    fs::read_to_string(top.join("empty/new/file")).unwrap()
}

fn count_names(top: &Path) -> String {
    fs::read_dir(top).unwrap().count().to_string()
}

/// A change on the relaxed mount, and what a program then does on the local one.
type Case = (fn(&Path), fn(&Path) -> String);

#[test]
fn a_local_mount_sees_deferred_changes_and_loses_no_write_to_them() {
    let home = Home::new();
    let local = home.mount_point();
    fs::create_dir(&local).unwrap();
    let node = home.start_with(&[("NEXUS_MOUNT_DIRECTORY", local.to_str().unwrap())]);
    let disk = tempfile::tempdir().unwrap();
    let cases: [Case; 5] = [
        (remove_old, overwrite_old),
        (replace_old, append_to_old),
        (replace_old, read_old),
        (remove_old, count_names),
        (fill_new_directory, read_new),
    ];
    for (number, (change, look)) in cases.into_iter().enumerate() {
        let name = number.to_string();
        let (oracle, theirs) = (disk.path().join(&name), local.join(&name));
        for top in [&oracle, &theirs] {
            fs::create_dir_all(top.join("empty")).unwrap();
            fs::write(top.join("old"), "old").unwrap();
            // The kernel caches the name, the content and the listing.
            assert_eq!([read_old(top), count_names(top)], ["old", "2"]);
        }
        // A mount requests no lease for a while after a recall, so each case has its own.
        let remote = Remote::mount_with(node.cli(), &["--relaxed"]);
        change(&oracle);
        keep_busy(&remote.path(&name));
        change(&remote.path(&name));
        assert_eq!(look(&theirs), look(&oracle), "case {number}");
        // Unmounting fails if the node has refused a deferred change.
        remote.unmount();
        assert_eq!(read_old(&theirs), read_old(&oracle), "case {number}");
    }
    assert!(requests(&node, &["ApplyDeferred"]) > 0);
    assert!(node.stop().success());
}

#[test]
fn a_mount_that_was_paused_sees_what_others_wrote_meanwhile() {
    let home = Home::new();
    let node = home.start();
    let remote = mount_after(&node, "top");
    let top = remote.path("top");
    keep_busy(&top);
    File::open(&top).unwrap().sync_all().unwrap();
    remote.signal(Signal::STOP);
    node.http().write("/top/created", "new").ok();
    node.http().write("/top/old", "longer").ok();
    remote.signal(Signal::CONT);
    assert!(reads(&top.join("created"), "new"));
    assert!(reads(&top.join("old"), "longer"));
    remote.unmount();
}
