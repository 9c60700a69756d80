//! Types of the inode-level interface that the client and the filesystem share.

use std::ops::Range;

use nexus_kernel::Timestamp;

/// The attributes to change on an inode. Fields that are `None` are left unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InodeAttributes {
    /// The new permission bits.
    pub mode: Option<u32>,
    /// The new POSIX user id.
    pub uid: Option<u32>,
    /// The new POSIX group id.
    pub gid: Option<u32>,
    /// The new access time.
    pub accessed: Option<Timestamp>,
    /// The new modification time.
    pub modified: Option<Timestamp>,
    /// The new size. The file is truncated, or extended with zeros.
    pub size: Option<u64>,
}

impl InodeAttributes {
    /// Returns one change that has the effect of `earlier` and then of this one.
    #[doc(hidden)]
    #[must_use]
    pub fn after(self, earlier: Self) -> Self {
        Self {
            mode: self.mode.or(earlier.mode),
            uid: self.uid.or(earlier.uid),
            gid: self.gid.or(earlier.gid),
            accessed: self.accessed.or(earlier.accessed),
            modified: self.modified.or(earlier.modified),
            size: self.size.or(earlier.size),
        }
    }
}

/// The precondition for setting a metadata key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyPresence {
    /// There is no precondition.
    #[default]
    Any,
    /// The key must not exist (`XATTR_CREATE`).
    Absent,
    /// The key must exist (`XATTR_REPLACE`, or a removal).
    Present,
}

/// The system call that takes a file lock. As on Linux, locks of different kinds do not conflict
/// with each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FileLockKind {
    /// A `flock(2)` lock, which belongs to an open file and covers the whole file.
    Flock,
    /// An `fcntl(2)` lock, which belongs to a process and covers a byte range.
    Fcntl,
}

/// An advisory lock that a program holds on a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLock {
    /// The system call that takes the lock.
    pub kind: FileLockKind,
    /// The process or open file that owns the lock, identified by a number that its mount assigns.
    pub owner: u64,
    /// The locked byte range. It may extend beyond the end of the file.
    pub range: Range<u64>,
    /// Whether the lock excludes all other locks on the same bytes.
    pub exclusive: bool,
    /// The id of the process that took the lock, for reporting conflicts. It is 0 if the process
    /// uses another mount.
    pub process: u32,
}
