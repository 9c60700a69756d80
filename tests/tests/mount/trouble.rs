//! Tests failures of mounts. If a zone cannot be mounted, the node must report the cause and a
//! remedy, and change nothing. If its disk is full, programs must get an error and lose no existing
//! data.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nexus_tests::{Home, Process, Random, WAIT_MAX, sh};
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_remount, unmount};

use super::remote::Remote;

/// Asserts that the process exits by itself with an error message that contains all of `words`.
#[track_caller]
fn refuses(process: Process, words: &[&str]) {
    let said = process.wait_for_last_words(WAIT_MAX);
    let complaint = said.lines().find(|line| line.starts_with("nexus-node: "));
    let complaint = complaint.unwrap_or_else(|| panic!("no complaint in: {said}"));
    for word in words {
        assert!(complaint.contains(word), "no {word:?} in {complaint:?}");
    }
}

/// Starts a mount without real privileges, as in an unprivileged container. The given program
/// replaces `fusermount3`, whether or not that is installed.
fn launch_without_rights(home: &Home, fusermount: &Path) -> Process {
    let fusermount = format!("FUSERMOUNT_PATH={}", fusermount.display());
    home.launch_mount_through(&["env", &fusermount, "unshare", "--user"])
}

/// A user who is not allowed to mount gets an error that states the requirements, whether or not
/// `fuse3` is installed.
#[test]
fn without_rights_it_is_said_what_they_take() {
    let home = Home::new();
    let fusermount = home.folder().join("fusermount3");
    let words = ["needs fusermount3", "root", "install fuse3"];
    refuses(launch_without_rights(&home, &fusermount), &words);

    let reason = "fusermount3: mount failed: Operation not permitted";
    let refusing = format!("#!/bin/sh\necho '{reason}' >&2\nexit 1\n");
    fs::write(&fusermount, refusing).expect("the folder is ours");
    let executable = Permissions::from_mode(0o755);
    fs::set_permissions(&fusermount, executable).expect("the file is ours");
    let words = ["refused to mount for this user", "root", "fuse3", reason];
    refuses(launch_without_rights(&home, &fusermount), &words);
    home.mount().unmount();
}

#[test]
fn without_the_device_it_is_said_what_brings_it() {
    let home = Home::new();
    let without_device = r#"mount -t tmpfs none /dev && exec "$@""#;
    let wrapper = ["unshare", "--mount", "sh", "-c", without_device, "sh"];
    refuses(
        home.launch_mount_through(&wrapper),
        &["/dev/fuse", "modprobe fuse", "--device /dev/fuse"],
    );
    home.mount().unmount();
}

/// As in a container that has the device's name and may not open it.
#[test]
fn a_device_that_may_not_be_used_is_said() {
    let home = Home::new();
    let closed_device =
        r#"mount -t tmpfs -o nodev none /dev && mknod /dev/fuse c 10 229 && exec "$@""#;
    let wrapper = ["unshare", "--mount", "sh", "-c", closed_device, "sh"];
    let words = [
        "permission denied for /dev/fuse",
        "root",
        "--device /dev/fuse",
    ];
    refuses(home.launch_mount_through(&wrapper), &words);
}

/// The directory is looked at before the data, so a second mount is told of the first.
#[test]
fn a_place_in_use_is_left_alone() {
    let home = Home::new();
    let mounted = home.mount();
    fs::write(mounted.path("a"), "still served").expect("it is mounted");
    let other = Home::new();
    let there = mounted.root().to_str().expect("it is UTF-8");
    let words = ["mount point is not empty", "specify an empty folder"];
    refuses(other.launch(&[("NEXUS_MOUNT_DIRECTORY", there)]), &words);
    let read = fs::read(mounted.path("a")).expect("it is there");
    assert_eq!(read, b"still served");
    fs::remove_file(mounted.path("a")).expect("it is there");
    // Empty, and mounted on all the same.
    let words = ["already mounted here", "unmount it first"];
    refuses(other.launch(&[("NEXUS_MOUNT_DIRECTORY", there)]), &words);
    mounted.unmount();
}

/// A disk in memory over the data of a node, and gone with this.
struct SmallDisk(PathBuf);

const SMALL: &str = "size=192m,mode=755";

impl SmallDisk {
    fn over_the_data_of(home: &Home, options: &str) -> Self {
        let at = home.data();
        fs::create_dir_all(&at).expect("the folder is ours");
        let options = std::ffi::CString::new(options).expect("no zero in it");
        mount(
            "small",
            &at,
            "tmpfs",
            MountFlags::empty(),
            options.as_c_str(),
        )
        .expect("these tests run as root");
        Self(at)
    }

    fn make_read_only(&self) {
        mount_remount(&self.0, MountFlags::RDONLY, "").expect("nobody writes to it");
    }

    fn grow(&self) {
        mount_remount(&self.0, MountFlags::empty(), "size=512m").expect("there is memory");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // A test that fails leaves its node behind for a moment.
        let _ = unmount(&self.0, UnmountFlags::DETACH);
    }
}

/// Writes on and on, syncing each MiB; the error it ends with.
fn fill(mut file: &File) -> io::Error {
    let mut content = Random::new(1);
    for _ in 0..1 << 10 {
        let piece = content.content(1 << 20);
        if let Err(error) = file.write_all(&piece).and_then(|()| file.sync_all()) {
            return error;
        }
    }
    panic!("a gigabyte fits a small disk");
}

/// Writes to two files until the disk in `$DISK` is full, and finishes one when there is room.
const STREAMS: &str = r#"python3 - <<'END'
import errno, hashlib, os, subprocess
def is_refused(call, *arguments):
    try: call(*arguments)
    except OSError as error:
        assert error.errno == errno.ENOSPC, error
        return True
    return False
def stream(fd):
    written = hashlib.sha256()
    while not is_refused(os.write, fd, piece := os.urandom(1 << 16)):
        written.update(piece)
        assert os.lseek(fd, 0, os.SEEK_CUR) < 1 << 28
    assert is_refused(os.fsync, fd)
    return written.digest()
# A full disk may refuse a new file too, so both are created first.
kept, dropped = (os.open(name, os.O_CREAT | os.O_WRONLY) for name in ("kept", "dropped"))
digest, _ = stream(kept), stream(dropped)
sizes = {it.name: it.stat().st_size for it in os.scandir()}
assert sizes["kept"] == os.lseek(kept, 0, os.SEEK_CUR), sizes
os.remove("dropped")
is_refused(os.close, dropped)
subprocess.run(["mount", "-o", "remount,size=512m", os.environ["DISK"]], check=True)
os.fsync(kept); os.close(kept)
assert hashlib.sha256(open("kept", "rb").read()).digest() == digest
END"#;

#[test]
fn a_stream_through_a_remote_mount_goes_on_after_a_full_disk() {
    let home = Home::new();
    let disk = SmallDisk::over_the_data_of(&home, "size=112m,mode=755");
    let node = home.start();
    let remote = Remote::mount(node.cli());
    sh(
        remote.root(),
        &format!("DISK='{}' {STREAMS}", disk.0.display()),
    );
    remote.unmount();
    assert!(node.cli().ok(["verify"]).contains("all is well"));
}

#[test]
fn a_full_disk_is_told_and_takes_nothing_with_it() {
    let home = Home::new();
    let disk = SmallDisk::over_the_data_of(&home, SMALL);
    let mounted = home.mount();
    let kept = Random::new(2).content(3 << 20);
    fs::write(mounted.path("kept"), &kept).expect("there is room");
    fs::write(mounted.path("small"), "small").expect("there is room");
    fs::write(mounted.path("replaced"), "old").expect("there is room");
    let filling = File::create(mounted.path("filling")).expect("there is room");
    filling.sync_all().expect("there is room");

    let error = fill(&filling);
    assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{error}");
    drop(filling);
    // A file that is written anew is the old one until what was written of the new one fits.
    let (replaced, new) = (mounted.path("replaced"), Random::new(3).content(100 << 20));
    let error = fs::write(&replaced, &new).expect_err("there is no room");
    assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{error}");
    let found = fs::read(&replaced).expect("it is there");
    // The kernel writes its pages in any order, and what was refused of them is a hole.
    let is_part = found
        .iter()
        .zip(&new)
        .all(|(found, new)| found == new || *found == 0);
    assert!(found == b"old" || is_part, "{} bytes", found.len());
    let small = fs::read(mounted.path("small")).expect("it is there");
    assert_eq!(small, b"small");
    assert!(fs::read(mounted.path("kept")).expect("it is there") == kept);

    fs::remove_file(mounted.path("filling")).expect("there is room kept for removing");
    let directory = File::open(mounted.root()).expect("it is there");
    directory
        .sync_all()
        .expect("there is room kept for removing");
    drop(directory);
    mounted.kill();

    disk.grow();
    let mounted = home.mount();
    assert!(fs::read(mounted.path("kept")).expect("it is there") == kept);
    assert!(!mounted.path("filling").exists());
    fs::write(mounted.path("new"), Random::new(4).content(20 << 20)).expect("there is room");
    mounted.unmount();
}

#[test]
fn a_store_that_cannot_be_written_to_is_named() {
    let home = Home::new();
    let disk = SmallDisk::over_the_data_of(&home, SMALL);
    let mounted = home.mount();
    fs::write(mounted.path("a"), "a").expect("there is room");
    mounted.unmount();
    disk.make_read_only();
    let process = home.launch(&[]);
    let words = ["check that this user may write to it", "Read-only"];
    refuses(process, &words);
}
