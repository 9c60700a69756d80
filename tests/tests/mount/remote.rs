//! Tests remote mounts, in which `nexus mount` serves a zone from a node over the network.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nexus_tests::{Cli, Home, Node, Polling, Process, WAIT_MAX};
use rustix::mount::{UnmountFlags, unmount};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

mod broken_connections;
mod close_to_open;
mod command;
mod existing_directories;
mod keys;
mod large;
mod leases;
mod loss;
mod network;
mod quota;
mod replication;
mod shared_memory;
mod small_files;
mod sparse;
mod units;
mod work;
mod write_behind;

/// A `nexus mount` process and its mount point. Dropping this value unmounts the zone.
pub(super) struct Remote {
    process: Option<Process>,
    folder: TempDir,
    cli: Cli,
}

impl Remote {
    /// Mounts the zone of the node that `cli` is configured to use.
    #[track_caller]
    pub(super) fn mount(cli: Cli) -> Self {
        Self::mount_with(cli, &[])
    }

    #[track_caller]
    pub(super) fn mount_with(cli: Cli, options: &[&str]) -> Self {
        let folder = TempDir::with_prefix("nexus-mount-").expect("it is writable");
        let mut command = cli.command(["mount"]);
        let process = Process::start(command.args(options).arg(folder.path()));
        let mounted = |line: &str| line.starts_with("mounted on ").then_some(());
        process.wait_for_line("that it is mounted (as root)", WAIT_MAX, mounted);
        Self {
            process: Some(process),
            folder,
            cli,
        }
    }

    pub(super) fn root(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root().join(name)
    }

    pub(super) fn process(&self) -> &Process {
        self.process.as_ref().expect("it is mounted")
    }

    pub(super) fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.process().id().cast_signed()).expect("it has started");
        kill_process(pid, signal).expect("it is our own process");
    }

    /// Unmounts, and waits until the command has ended well.
    #[track_caller]
    pub(super) fn unmount(mut self) {
        self.cli.ok(["umount".as_ref(), self.root().as_os_str()]);
        let process = self.process.take().expect("it is mounted");
        process.wait_for_success(WAIT_MAX);
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        if self.process.is_some() {
            // An error says that nothing is mounted there.
            let _ = unmount(self.root(), UnmountFlags::DETACH);
        }
    }
}

/// The number of the error, which must be one.
#[track_caller]
pub(super) fn errno<T>(result: io::Result<T>) -> i32 {
    let error = result.err().expect("an error");
    error.raw_os_error().unwrap_or_else(|| panic!("{error}"))
}

const EIO: i32 = 5;
const EACCES: i32 = 13;
const EROFS: i32 = 30;

/// Waits until it is so, and not for ever.
#[track_caller]
pub(super) fn eventually(what: &str, is_so: impl Fn() -> bool) {
    Polling::by_system_call().until(what, is_so);
}

/// Returns how many requests for these methods of the service `Inodes` a node has answered.
fn requests(node: &Node<'_>, methods: &[&str]) -> usize {
    let metrics = node.http().get("/metrics").ok().text();
    let is_wanted = |line: &&str| {
        let is_named = |method| line.contains(&format!("Inodes/{method}"));
        line.starts_with("nexus_requests_total") && methods.iter().any(is_named)
    };
    let count = |line: &str| line.rsplit(' ').next()?.parse::<usize>().ok();
    let counts = metrics.lines().filter(is_wanted).map(count);
    counts.map(|count| count.expect("it is a counter")).sum()
}

pub(super) fn reads(path: &Path, content: &str) -> bool {
    fs::read_to_string(path).is_ok_and(|found| found == content)
}

/// Two mounts of a node see what the other does.
#[test]
fn two_mounts_of_a_node_see_what_the_other_does() {
    let home = Home::new();
    let node = home.start();
    let (one, other) = (Remote::mount(node.cli()), Remote::mount(node.cli()));
    let (here, there) = (one.path("a"), other.path("a"));
    assert!(!there.exists());
    fs::write(&here, "made").expect("it is mounted");
    eventually("it appears", || reads(&there, "made"));
    fs::write(&there, "changed").expect("it is mounted");
    eventually("it changes", || reads(&here, "changed"));
    fs::rename(&here, one.path("b")).expect("it is there");
    eventually("it moves", || !there.exists());
    eventually("it moves", || reads(&other.path("b"), "changed"));
    fs::remove_file(other.path("b")).expect("it is there");
    eventually("it goes", || !one.path("b").exists());
    one.unmount();
    other.unmount();
}

/// The mount speaks TLS.
#[test]
fn a_node_is_mounted_over_tls() {
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_TLS_SELF_MADE", "true")]);
    let mount = Remote::mount_with(node.cli(), &["--fingerprint", &node.fingerprint()]);
    fs::write(mount.path("a"), "made").expect("it is mounted");
    mount.unmount();
    assert_eq!(node.cli().ok(["cat", "/a"]), "made");
}
