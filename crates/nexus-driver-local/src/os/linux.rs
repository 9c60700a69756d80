//! The system calls that only Linux has.

use std::fs::File;
use std::io::IoSliceMut;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::fs::{Advice, Mode, OFlags, ResolveFlags, fstatfs};
pub(crate) use rustix::fs::{fsync, syncfs};
use rustix::io::{Errno, ReadWriteFlags, Result};

/// The filesystems whose `syncfs` fails if any file could not be written back. ext2 to ext4, XFS,
/// Btrfs and F2FS record the error in their superblock (`mapping_set_error` in the kernel's
/// pagemap.h), and tmpfs has no write-back. overlayfs does not check the underlying filesystem, and
/// FUSE servers receive the call only if they opt in.
const ERROR_REPORTING_FILESYSTEMS: [u64; 5] =
    [0xEF53, 0x5846_5342, 0x9123_683E, 0xF2F5_2010, 0x0102_1994];

/// The first kernel version whose `syncfs` reports write-back errors; see syncfs(2).
const ERROR_REPORTING_KERNEL: (u32, u32) = (5, 8);

/// The error with which a filesystem reports that its own structures are damaged.
pub(crate) const DAMAGED: Errno = Errno::UCLEAN;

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

/// Returns whether [`syncfs`] fails if any file could not be written back.
pub(crate) fn reports_all_errors(root: &OwnedFd) -> bool {
    kernel().is_some_and(|version| version >= ERROR_REPORTING_KERNEL)
        && fstatfs(root)
            .is_ok_and(|fs| ERROR_REPORTING_FILESYSTEMS.contains(&(fs.f_type as u64 & 0xFFFF_FFFF)))
}

fn kernel() -> Option<(u32, u32)> {
    let system = rustix::system::uname();
    let mut numbers = system
        .release()
        .to_str()
        .ok()?
        .split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Reads without waiting for the disk.
pub(crate) fn read_cached(file: &File, into: &mut [u8], at: u64) -> Option<usize> {
    let into = &mut [IoSliceMut::new(into)];
    rustix::io::preadv2(file, into, at, ReadWriteFlags::NOWAIT).ok()
}

#[expect(unsafe_code, reason = "no dependency wraps sync_file_range(2)")]
pub(crate) fn begin_write_back(file: &File) {
    // SAFETY: The call takes no pointers, and the descriptor is open. Without a flag to wait, it
    // does not consume a write-back error.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

pub(crate) fn evict(file: &File) {
    // If the advice is refused, the pages only stay cached.
    let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
}
