//! The system calls that only Linux has.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;

pub(crate) use rustix::fs::fsync;
use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Result;
use rustix::time::ClockId;

/// The clock that sets the times of files.
pub(crate) const FILE_CLOCK: ClockId = ClockId::RealtimeCoarse;

/// Opens an entry only to look up names in it, or to read its attributes.
pub(crate) const LOOKUP: OFlags = OFlags::PATH;
const INSIDE: ResolveFlags = ResolveFlags::BENEATH
    .union(ResolveFlags::NO_SYMLINKS)
    .union(ResolveFlags::NO_MAGICLINKS);

/// Opens a path without leaving `root` or following a symbolic link.
pub(crate) fn open_inside(
    root: &OwnedFd,
    path: &str,
    flags: OFlags,
    mode: Mode,
) -> Result<OwnedFd> {
    rustix::fs::openat2(root, path, flags, mode, INSIDE)
}

/// The ACL is an extended attribute, and is copied with the others.
pub(crate) fn copy_acl(_: &File, _: &File) -> Result<()> {
    Ok(())
}

/// Linux's own filesystems know a file by one spelling only.
pub(crate) fn warn_of_aliases(_: &Path) {}
