//! Runs the in-memory FUSE filesystem in a copy of this program.

use std::cell::RefCell;
use std::io::{self, PipeWriter, Write};
use std::path::Path;

use anyhow::{Result, ensure};

use crate::mount::Mount;
use crate::process::Process;
use crate::site::Site;

/// The contents exist only in the process, so it outlives each of its mounts.
pub(crate) struct Memory {
    mount: RefCell<Mount>,
    input: PipeWriter,
}

impl Memory {
    pub(crate) fn start(site: &Site) -> Result<Self> {
        let (theirs, input) = io::pipe()?;
        let mut command = site.command(std::env::current_exe()?);
        command.stdin(theirs).arg("--serve-memory");
        let mut mount = Mount::start(site, "memory-mount", command)?;
        wait_for_mounts(&mut mount, 1)?;
        Ok(Self {
            mount: RefCell::new(mount),
            input,
        })
    }

    /// Mounts the filesystem again, which empties the kernel's caches, and runs `work` on its root.
    pub(crate) fn mounted<T>(&self, work: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        let mut mount = self.mount.borrow_mut();
        let before = mounts(mount.process());
        writeln!(&self.input)?;
        wait_for_mounts(&mut mount, before + 1)?;
        rustix::fs::sync();
        work(mount.root())
    }
}

/// Returns how often the process has mounted the filesystem.
fn mounts(process: &Process) -> usize {
    process.printed().matches("mounted on ").count()
}

fn wait_for_mounts(mount: &mut Mount, count: usize) -> Result<()> {
    mount.wait_until(|process| {
        ensure!(mounts(process) >= count, "it has not mounted");
        Ok(())
    })
}
