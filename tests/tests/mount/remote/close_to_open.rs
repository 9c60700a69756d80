//! Checks that a change which has returned to one client is seen by the next open on another mount.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::fs;
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use nexus_tests::{Cli, Home, Polling, Process, WAIT_MAX};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::Signal;

use super::Remote;

const NAMES: [&str; 8] = [
    "created",
    "replaced",
    "rewritten",
    "removed",
    "old/below/file",
    "link/file",
    "swapped/below/file",
    "new/below/file",
];

fn prepare(top: &Path) {
    for directory in ["old/below", "swapped/below", "spare/below"] {
        fs::create_dir_all(top.join(directory)).unwrap();
    }
    fs::write(top.join("spare/below/file"), "spare").unwrap();
    symlink("old/below", top.join("link")).unwrap();
    symlink("spare/below", top.join("next link")).unwrap();
    for name in &NAMES[1..5] {
        fs::write(top.join(name), "old").unwrap();
    }
    fs::write(top.join("next"), "next").unwrap();
}

fn change(top: &Path, step: usize) {
    let done = match step {
        0 => fs::write(top.join("created"), "new"),
        1 => fs::rename(top.join("next"), top.join("replaced")),
        2 => fs::write(top.join("rewritten"), "longer"),
        3 => fs::remove_file(top.join("removed")),
        4 => fs::rename(top.join("old"), top.join("new")),
        5 => fs::rename(top.join("next link"), top.join("link")),
        _ => fs::rename(top.join("swapped"), top.join("former"))
            .and_then(|()| fs::rename(top.join("spare"), top.join("swapped"))),
    };
    done.unwrap();
}

fn read(top: &Path, name: &str) -> Result<String, ErrorKind> {
    fs::read_to_string(top.join(name)).map_err(|error| error.kind())
}

/// Reads the names often enough for the mount to take leases, and for the kernel to cache them.
fn warm(top: &Path) {
    for name in NAMES.repeat(3) {
        drop(read(top, name));
    }
}

/// Each change has a directory of its own, because a recalled directory is not leased again at once.
#[test]
fn an_open_sees_what_has_returned_on_another_mount() {
    let home = Home::new();
    let local = home.mount_point();
    fs::create_dir(&local).unwrap();
    let node = home.start_with(&[("NEXUS_MOUNT_DIRECTORY", local.to_str().unwrap())]);
    let (one, other) = (Remote::mount(node.cli()), Remote::mount(node.cli()));
    let disk = tempfile::tempdir().unwrap();
    let pairs = [(&*local, one.root()), (one.root(), &*local)];
    let pairs = pairs.into_iter().chain([(one.root(), other.root())]);
    for (pair, (writer, reader)) in pairs.enumerate() {
        for (step, changed) in NAMES[..7].iter().enumerate() {
            let [oracle, writer, reader] =
                [disk.path(), writer, reader].map(|root| root.join(format!("{pair}-{step}")));
            prepare(&oracle);
            change(&oracle, step);
            prepare(&writer);
            warm(&reader);
            change(&writer, step);
            for name in [*changed].into_iter().chain(NAMES) {
                let (found, expected) = (read(&reader, name), read(&oracle, name));
                assert_eq!(found, expected, "{name} in {}", reader.display());
            }
        }
    }
    one.unmount();
    other.unmount();
    assert!(node.stop().success());
}

/// The kernel's retry does not look up these paths again, so it meets the same stale names.
#[test]
fn an_open_through_a_descriptor_outlives_its_names() {
    let home = Home::new();
    let node = home.start();
    let (one, other) = (Remote::mount(node.cli()), Remote::mount(node.cli()));
    prepare(one.root());
    let held = ["removed", "old/below"].map(|name| fs::File::open(other.path(name)).unwrap());
    let [file, directory] = held
        .each_ref()
        .map(|it| format!("/proc/self/fd/{}", it.as_raw_fd()));
    change(one.root(), 3);
    assert_eq!(fs::read_to_string(file).unwrap(), "old");
    change(one.root(), 4);
    let directory = Path::new(&directory);
    assert_eq!(read(directory, "file").unwrap(), "old");
    fs::write(directory.join("made"), "made").unwrap();
    fs::create_dir(directory.join("inner")).unwrap();
    assert_eq!(fs::read_dir(directory).unwrap().count(), 3);
    assert_eq!(read(one.root(), "new/below/made").unwrap(), "made");
    drop(held);
    one.unmount();
    other.unmount();
}

/// The kernel does not retry the lookup with which `mkdir` and `symlink` begin.
#[test]
fn a_new_name_goes_into_the_right_directory_when_that_has_been_replaced() {
    let home = Home::new();
    let node = home.start();
    let (one, other) = (Remote::mount(node.cli()), Remote::mount(node.cli()));
    prepare(one.root());
    let held = fs::File::open(other.path("swapped/below")).unwrap();
    other.signal(Signal::STOP);
    change(one.root(), 6);
    other.signal(Signal::CONT);
    fs::create_dir(other.path("swapped/below/lock")).unwrap();
    // The new directory has both names, and the former one has neither.
    let former = format!("/proc/self/fd/{}", held.as_raw_fd());
    fs::create_dir(format!("{former}/file")).unwrap();
    symlink("file", format!("{former}/lock")).unwrap();
    let kind = |name: &str| fs::symlink_metadata(one.path(name)).unwrap().file_type();
    assert!(kind("swapped/below/lock").is_dir() && kind("swapped/below/file").is_file());
    assert!(kind("former/below/lock").is_symlink() && kind("former/below/file").is_dir());
    drop(held);
    one.unmount();
    other.unmount();
}

/// Mounts from a new PID namespace, in which the test's threads all have the id 0.
fn mount_in_container(cli: Cli) -> Remote {
    let folder = tempfile::tempdir().unwrap();
    let (nexus, mut command) = (cli.command(["mount"]), Command::new("unshare"));
    let variables = nexus.get_envs();
    command
        .args(["--pid", "--fork", "--kill-child"])
        .arg(nexus.get_program())
        .args(nexus.get_args())
        .arg(folder.path())
        .env_clear()
        .envs(variables.filter_map(|(name, value)| Some((name, value?))));
    let process = Process::start(&mut command);
    let mounted = |line: &str| line.starts_with("mounted on ").then_some(());
    process.wait_for_line("that it is mounted", WAIT_MAX, mounted);
    let process = Some(process);
    Remote {
        process,
        folder,
        cli,
    }
}

#[test]
fn threads_keep_opening_a_file_while_it_and_its_directory_are_replaced() {
    let home = Home::new();
    let node = home.start();
    let writer = Remote::mount(node.cli());
    let readers = [Remote::mount(node.cli()), mount_in_container(node.cli())];
    let [used, spare] = ["used", "spare"].map(|name| writer.path(name));
    for directory in [&used, &spare] {
        fs::create_dir(directory).unwrap();
        fs::write(directory.join("file"), "text").unwrap();
    }
    std::thread::scope(|scope| {
        let writing = Arc::new(());
        for root in readers.iter().map(Remote::root) {
            for name in ["used/file", "used/file", "spare/file"] {
                let writing = Arc::downgrade(&writing);
                scope.spawn(move || {
                    while writing.strong_count() > 0 {
                        assert_eq!(read(root, name).unwrap(), "text");
                    }
                });
            }
        }
        for _ in 0..8 {
            renameat_with(CWD, &used, CWD, &spare, RenameFlags::EXCHANGE).unwrap();
            fs::write(used.join("next"), "text").unwrap();
            fs::rename(used.join("next"), used.join("file")).unwrap();
        }
    });
}

#[test]
fn a_mount_that_was_paused_with_a_lease_sees_what_the_api_wrote_meanwhile() {
    let home = Home::new();
    let node = home.start();
    let remote = Remote::mount(node.cli());
    let top = remote.path("top");
    prepare(&top);
    warm(&top);
    remote.signal(Signal::STOP);
    node.http().write("/top/created", "new").ok();
    node.http().write("/top/rewritten", "longer").ok();
    remote.signal(Signal::CONT);
    assert_eq!(read(&top, "created").unwrap(), "new");
    assert_eq!(read(&top, "rewritten").unwrap(), "longer");
    remote.unmount();
}

/// Git creates `config.lock` exclusively, reads `config`, and renames the lock file over it.
#[test]
fn git_config_keeps_the_entries_of_two_mounts() {
    let home = Home::new();
    let node = home.start();
    let mounts = [Remote::mount(node.cli()), Remote::mount(node.cli())];
    fs::write(mounts[0].path("config"), "").unwrap();
    let git = |mount: &Path| {
        let mut git = Command::new("git");
        git.args(["config", "--file"]).arg(mount.join("config"));
        git.env("LC_ALL", "C").current_dir("/");
        git
    };
    let add = |mount: &Path, key: &str| {
        let ended = git(mount).args([key, "1"]).output().unwrap();
        let said = String::from_utf8_lossy(&ended.stderr);
        let is_added = ended.status.success();
        assert!(is_added || said.contains("File exists"), "{said}");
        is_added
    };
    std::thread::scope(|scope| {
        for (number, mount) in mounts.iter().map(Remote::root).enumerate() {
            scope.spawn(move || {
                for key in (0..25).map(|entry| format!("mount{number}.entry{entry}")) {
                    Polling::by_system_call().until("git gets the lock", || add(mount, &key));
                }
            });
        }
    });
    for mount in mounts {
        let listed = nexus_tests::run(git(mount.root()).arg("--list"));
        assert_eq!(listed.lines().count(), 50, "{listed}");
        mount.unmount();
    }
}
