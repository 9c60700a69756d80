//! The substitutes on macOS for the system calls in `linux.rs`.

use std::fs::File;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

// A plain `fsync` leaves the data in the drive's cache. `File::sync_all` and `File::sync_data` use
// `F_FULLFSYNC` too.
pub(crate) use rustix::fs::fcntl_fullfsync as fsync;
use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, Result};
use rustix::time::ClockId;

pub(crate) const FILE_CLOCK: ClockId = ClockId::Realtime;

/// There is no `O_PATH`. Without `NONBLOCK`, opening a named pipe would wait.
pub(crate) const LOOKUP: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK);

/// There is no `openat2`, so the caller opens each directory in turn, without following links.
pub(crate) fn open_inside(_: &OwnedFd, _: &str, _: OFlags, _: Mode) -> Result<OwnedFd> {
    Err(Errno::NOSYS)
}

#[expect(unsafe_code, reason = "the ACL is no extended attribute here")]
pub(crate) fn copy_acl(old: &File, new: &File) -> Result<()> {
    let (old, new) = (old.as_raw_fd(), new.as_raw_fd());
    // SAFETY: Both descriptors are open, and the state is optional.
    if unsafe { libc::fcopyfile(old, new, std::ptr::null_mut(), libc::COPYFILE_ACL) } == 0 {
        return Ok(());
    }
    match Errno::from_io_error(&std::io::Error::last_os_error()) {
        Some(Errno::NOTSUP) => Ok(()),
        errno => Err(errno.unwrap_or(Errno::IO)),
    }
}

pub(crate) fn warn_of_aliases(folder: &Path) {
    tracing::warn!(
        folder = %folder.display(),
        "macOS finds a file under several spellings of its name, so a restriction on a path inside \
         this folder can be bypassed; grant access only to the whole folder"
    );
}
