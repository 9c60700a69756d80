//! The substitutes on macOS for the system calls in `linux.rs`.

use std::fs::File;
use std::os::fd::OwnedFd;

// A plain `fsync` leaves the data in the drive's cache. `File::sync_all` and `File::sync_data` use
// `F_FULLFSYNC` too.
pub(crate) use rustix::fs::fcntl_fullfsync as fsync;
use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, Result};

pub(crate) const DAMAGED: Errno = Errno::ILSEQ;

/// There is no `O_PATH`. Without `NONBLOCK`, opening a named pipe would wait.
pub(crate) const LOOKUP: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK);

/// There is no `openat2`, so the caller opens each directory in turn, without following links.
pub(crate) fn open_inside(_: &OwnedFd, _: &str, _: OFlags, _: Mode) -> Result<OwnedFd> {
    Err(Errno::NOSYS)
}

/// No call flushes a filesystem and reports errors, so the store flushes each file and directory.
pub(crate) fn reports_all_errors(_: &OwnedFd) -> bool {
    false
}

/// Does nothing; see [`reports_all_errors`].
pub(crate) fn syncfs(_: &OwnedFd) -> Result<()> {
    Ok(())
}

/// Any read may wait for the disk.
pub(crate) fn read_cached(_: &File, _: &mut [u8], _: u64) -> Option<usize> {
    None
}

// These two are hints, for which macOS has no calls.
pub(crate) fn begin_write_back(_: &File) {}

pub(crate) fn evict(_: &File) {}
