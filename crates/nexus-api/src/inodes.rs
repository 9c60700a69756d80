//! Types of the inode-level interface that the client and the filesystem share.

use std::ops::Range;

use nexus_kernel::Timestamp;

/// Which attributes of an inode to change; what is `None` stays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InodeAttributes {
    /// Permission bits.
    pub mode: Option<u32>,
    /// POSIX owner.
    pub uid: Option<u32>,
    /// POSIX group.
    pub gid: Option<u32>,
    /// Access time.
    pub accessed: Option<Timestamp>,
    /// Modification time.
    pub modified: Option<Timestamp>,
    /// Truncates, or extends with zeros.
    pub size: Option<u64>,
}

/// What must hold of a metadata key for it to be set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyPresence {
    /// Nothing.
    #[default]
    Any,
    /// It has no value yet (`XATTR_CREATE`).
    Absent,
    /// It has one (`XATTR_REPLACE`, removal).
    Present,
}

/// Which call takes a lock. Those of one kind mean nothing to those of the other, as on Linux.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FileLockKind {
    /// `flock(2)`: of an open file, on all of it.
    Flock,
    /// `fcntl(2)`: of a process, on a range of bytes.
    Fcntl,
}

/// A lock of a program on a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLock {
    /// Which call takes it.
    pub kind: FileLockKind,
    /// The process that holds it, or the open file, by a number that its mount gives it.
    pub owner: u64,
    /// Which bytes, there or not.
    pub range: Range<u64>,
    /// Whether nobody else may hold one on the same bytes.
    pub exclusive: bool,
    /// The process that took it, for who asks what is in the way; 0 if it uses another mount.
    pub process: u32,
}
