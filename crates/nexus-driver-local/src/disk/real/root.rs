//! The store's root folder, and path resolution that cannot escape from it.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{AtFlags, FileType, Mode, OFlags};
use rustix::io::Errno;

use super::FILE_MODE;
use crate::os::{LOOKUP, open_inside};

const DIR_FLAGS: OFlags = LOOKUP
    .union(OFlags::DIRECTORY)
    .union(OFlags::CLOEXEC)
    .union(OFlags::NOFOLLOW);

/// The method for resolving a path without leaving the folder or following a symbolic link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Walk {
    /// The kernel enforces the restrictions in one `openat2` call.
    AtOnce,
    /// Each directory is opened in turn. This is used where `openat2` is unavailable, such as on
    /// macOS, in gVisor and under older seccomp profiles.
    StepByStep,
}

#[derive(Debug)]
pub(super) struct Root {
    fd: OwnedFd,
    walk: Walk,
}

impl Root {
    pub(super) fn new(fd: OwnedFd) -> Self {
        let flags = LOOKUP | OFlags::CLOEXEC;
        let walk = match open_inside(&fd, ".", flags, Mode::empty()) {
            Err(Errno::NOSYS | Errno::PERM) => Walk::StepByStep,
            _ => Walk::AtOnce,
        };
        Self { fd, walk }
    }

    /// Makes the root behave as it does on a kernel without `openat2`.
    #[cfg(test)]
    pub(super) fn step_by_step(self) -> Self {
        let walk = Walk::StepByStep;
        Self { walk, ..self }
    }

    /// Opens the file or directory at `path`. The empty path is the root.
    pub(super) fn open(&self, path: &str, flags: OFlags) -> io::Result<OwnedFd> {
        let path = if path.is_empty() { "." } else { path };
        let flags = flags | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let mode = match flags.contains(OFlags::CREATE) {
            true => FILE_MODE,
            false => Mode::empty(),
        };
        match self.walk {
            Walk::AtOnce => Ok(open_inside(&self.fd, path, flags, mode)?),
            Walk::StepByStep => self.walk_to(path, flags, mode),
        }
    }

    fn walk_to(&self, path: &str, flags: OFlags, mode: Mode) -> io::Result<OwnedFd> {
        let (dirs, name) = path.rsplit_once('/').unwrap_or(("", path));
        let mut holder: Option<OwnedFd> = None;
        for dir in dirs.split('/').filter(|dir| !dir.is_empty()) {
            let at = holder.as_ref().unwrap_or(&self.fd);
            let found = step(at.as_fd(), dir, DIR_FLAGS, Mode::empty())?;
            holder = Some(found);
        }
        step(
            holder.as_ref().unwrap_or(&self.fd).as_fd(),
            name,
            flags,
            mode,
        )
    }
}

impl AsFd for Root {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

fn step(at: BorrowedFd<'_>, name: &str, flags: OFlags, mode: Mode) -> io::Result<OwnedFd> {
    if name == ".." {
        return Err(Errno::XDEV.into());
    }
    match rustix::fs::openat(at, name, flags, mode) {
        // A symbolic link in place of a directory also produces `ENOTDIR`.
        Err(Errno::NOTDIR) if is_link(at, name) => Err(Errno::LOOP.into()),
        opened => Ok(opened?),
    }
}

fn is_link(at: BorrowedFd<'_>, name: &str) -> bool {
    let found = rustix::fs::statat(at, name, AtFlags::SYMLINK_NOFOLLOW);
    found.is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Symlink)
}
