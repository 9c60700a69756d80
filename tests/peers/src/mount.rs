//! Starts a FUSE program, checks that its filesystem is really mounted, and unmounts it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::mount::{UnmountFlags, unmount};
use tempfile::TempDir;

use crate::process::Process;
use crate::site::Site;

/// The type that `statfs` reports for FUSE.
const FUSE_SUPER_MAGIC: rustix::fs::FsWord = 0x6573_5546;

pub(crate) struct Mount {
    process: Process,
    root: PathBuf,
    /// The parent of the mount point, and the program's home folder, so that its caches start empty.
    home: TempDir,
}

impl Mount {
    /// Runs `command` with a new mount point as its last argument, and waits until that is mounted.
    pub(crate) fn start(site: &Site, name: &str, mut command: Command) -> Result<Self> {
        let home = site.scratch()?;
        let root = home.path().join("mount");
        fs::create_dir(&root)?;
        command.env("HOME", home.path()).current_dir(home.path());
        let process = Process::start(&site.logs(), name, command.arg(&root))?;
        let mut mount = Self {
            process,
            root,
            home,
        };
        mount.wait_until(|_| Ok(()))?;
        Ok(mount)
    }

    /// Waits until `ready` accepts the program's state and the filesystem is mounted.
    pub(crate) fn wait_until(&mut self, ready: impl Fn(&Process) -> Result<()>) -> Result<()> {
        let mounted = |process: &Process| ready(process).and_then(|()| check(&self.root));
        self.process.wait_until(mounted)
    }

    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Checks that the filesystem is still mounted, unmounts it, and waits until its program exits.
    pub(crate) fn finish(mut self) -> Result<()> {
        check(&self.root)?;
        self.detach()
            .with_context(|| format!("could not unmount {}", self.root.display()))?;
        self.process.wait_for_exit()
    }

    fn detach(&self) -> rustix::io::Result<()> {
        unmount(&self.root, UnmountFlags::DETACH)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        if let Err(error) = self.detach()
            && error != rustix::io::Errno::INVAL
        {
            // Removing the folder would walk through the mount.
            self.home.disable_cleanup(true);
        }
    }
}

/// Fails unless `root` is the root of a FUSE filesystem that responds.
fn check(root: &Path) -> Result<()> {
    let shown = root.display();
    let status = rustix::fs::statfs(root).with_context(|| format!("{shown} does not respond"))?;
    let is_root = fs::metadata(root)?.dev() != fs::metadata(root.with_file_name(""))?.dev();
    ensure!(
        is_root && status.f_type == FUSE_SUPER_MAGIC,
        "no FUSE filesystem is mounted at {shown}"
    );
    Ok(())
}
