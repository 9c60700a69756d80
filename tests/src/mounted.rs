//! Mounts a zone through FUSE in end-to-end tests.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::mount::{UnmountFlags, unmount};

use crate::node::{Home, bare};
use crate::places::{ZoneMount, is_below_a_mount};
use crate::process::{Process, WAIT_MAX};
use crate::tools::{SYSTEM_PATH, binary};

/// A running `nexus-node mount` and its mount point. Dropping the value kills the process. The
/// stale mount that this leaves is removed by the next mount at the same path, or when the [`Home`]
/// is dropped.
pub struct Mounted {
    process: Process,
    mount_point: PathBuf,
    root: PathBuf,
}

impl Home {
    /// Mounts the zone next to the data folder and waits until the mount is ready. In a test that is
    /// [run again](crate::places), the mount's root is a directory of another zone.
    #[track_caller]
    #[must_use]
    pub fn mount(&self) -> Mounted {
        if !is_below_a_mount() {
            return self.mount_with(&[]);
        }
        let zone = self.mounted_zone.get_or_init(|| {
            let node = self.start();
            let zone = ZoneMount::create(&node.cli());
            assert!(node.stop().success());
            zone
        });
        let mut mounted = self.mount_with(&[]);
        mounted.root.push(zone.name);
        mounted
    }

    /// Mounts the zone with extra options for `nexus-node mount`.
    #[track_caller]
    #[must_use]
    pub fn mount_with(&self, options: &[&str]) -> Mounted {
        let node = bare(&binary("nexus-node"), self.folder());
        self.wait_for_mount(self.launch_mount(node, options))
    }

    /// Mounts the zone through a wrapper program that prepares the environment and then executes
    /// the node.
    #[track_caller]
    #[must_use]
    pub fn mount_through(&self, wrapper: &[&str]) -> Mounted {
        self.wait_for_mount(self.launch_mount_through(wrapper))
    }

    /// Starts a mount through a wrapper program, without waiting for it to become ready.
    #[track_caller]
    #[must_use]
    pub fn launch_mount_through(&self, wrapper: &[&str]) -> Process {
        let (program, arguments) = wrapper
            .split_first()
            .expect("the wrapper should name a program");
        let mut command = bare(Path::new(program), self.folder());
        command.args(arguments).arg(binary("nexus-node"));
        command.env("PATH", SYSTEM_PATH);
        self.launch_mount(command, &[])
    }

    #[track_caller]
    fn launch_mount(&self, mut node: Command, options: &[&str]) -> Process {
        let root = self.mount_point();
        match std::fs::create_dir(&root) {
            // A stale mount also gives `AlreadyExists`. The node must remove such a mount itself.
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                panic!("{}: {error}", root.display())
            }
            _ => {}
        }
        node.arg("--data").arg(self.data()).arg("mount");
        Process::start(node.args(options).arg(root))
    }

    #[track_caller]
    fn wait_for_mount(&self, process: Process) -> Mounted {
        process.wait_for_line(
            "its `mounted on` line (mounting needs root and /dev/fuse)",
            WAIT_MAX,
            |line| line.starts_with("mounted on ").then_some(()),
        );
        Mounted {
            process,
            mount_point: self.mount_point(),
            root: self.mount_point(),
        }
    }

    /// Returns the path at which the zone is mounted.
    #[must_use]
    pub fn mount_point(&self) -> PathBuf {
        self.folder().join("mount")
    }
}

/// Detaches any mount that is left at `mount_point` after its process has exited.
pub(crate) fn take_away(mount_point: &Path) {
    // An error means that nothing is mounted there.
    let _ = unmount(mount_point, UnmountFlags::DETACH);
}

impl Mounted {
    /// Returns the mount point.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the path of `name` inside the mount.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Returns the node's process, which gives access to its output and its ID.
    #[must_use]
    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Kills the node with SIGKILL. The mount stays in place but no longer responds.
    #[track_caller]
    pub fn kill(self) {
        self.process.kill();
    }

    /// Unmounts the zone and waits until the node has exited successfully.
    #[track_caller]
    pub fn unmount(self) {
        // A lazy unmount completes when the last file is closed. A concurrent test that has just
        // forked may briefly hold this test's files open.
        unmount(&self.mount_point, UnmountFlags::DETACH).expect("the zone should be mounted");
        self.process.wait_for_success(WAIT_MAX);
    }
}
