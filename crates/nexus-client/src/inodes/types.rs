//! The argument and result types of the inode-level client.

use bytes::Bytes;
use nexus_api::{FileKind, InodeAttributes, SpecialFile, Stat};
use nexus_kernel::{Error, Kind, Timestamp};
use nexus_proto::{Field, v1};

/// The properties of an inode to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewInode {
    /// Whether this is a file, a directory or a symbolic link.
    pub kind: FileKind,
    /// The permission bits. With the [type bits](SpecialFile::type_bits) of a named pipe or a
    /// socket, a file becomes one.
    pub mode: u32,
    /// The POSIX user id.
    pub uid: u32,
    /// The POSIX group id.
    pub gid: u32,
    /// The target of a symbolic link.
    pub target: String,
}

impl NewInode {
    /// Returns the `kind` of the request. A pipe or socket has none, because an earlier node would
    /// ignore the type bits and create a regular file.
    pub(super) fn wire_kind(&self) -> i32 {
        match (self.kind, SpecialFile::of_mode(self.mode)) {
            (FileKind::File, Some(_)) => v1::FileKind::Unspecified.into(),
            (kind, _) => kind.give(),
        }
    }
}

/// Explains an earlier node's refusal of a request without a `kind`. Only a malformed name makes
/// the request for a pipe or socket invalid in another way.
pub(super) fn explain(error: Error, name: &str, mode: u32) -> Error {
    let is_name = !matches!(name, "" | "." | "..") && !name.contains(['/', '\0']);
    if error.kind() == Kind::InvalidArgument && is_name && SpecialFile::of_mode(mode).is_some() {
        return Error::unsupported("the node cannot store named pipes or sockets; upgrade it")
            .with("cause", error.message());
    }
    error
}

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// The name.
    pub name: String,
    /// The inode number.
    pub ino: u64,
    /// Whether this is a file, a directory or a symbolic link.
    pub kind: FileKind,
    /// The attributes, if they were requested and the entry still exists.
    pub stat: Option<Stat>,
}

/// A directory that may be cached for the term of its lease.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeasedDirectory {
    /// The attributes of the directory.
    pub stat: Stat,
    /// The directory that holds this one.
    pub parent: u64,
    /// All entries. Symbolic links have no attributes.
    pub entries: Vec<DirectoryEntry>,
}

/// What the holder of directory leases must drop from its cache.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recall {
    /// The number with which to confirm this recall.
    pub sequence: u64,
    /// The inodes whose attributes and entries may no longer be cached.
    pub inos: Vec<u64>,
    /// Whether nothing may be cached any longer.
    pub everything: bool,
}

/// The result of a write to an open file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The end offset of each piece. For a truncation, the new size.
    pub ends: Vec<u64>,
    /// The version of the file before the pieces were applied.
    pub version: u64,
}

/// An inode that was created or opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    /// The attributes of the inode.
    pub stat: Stat,
    /// The handle of the open file, if one was requested.
    pub handle: Option<u64>,
    /// The first bytes of the file, up to the requested length.
    pub head: Bytes,
    /// The size to which the zone's quota currently lets the file grow, or `None` if there is no
    /// byte quota.
    pub size_max: Option<u64>,
}

/// One modification of an open file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Writes bytes at an offset.
    Put(u64, Bytes),
    /// Appends bytes at the current end of the file.
    Append(Bytes),
    /// Truncates the file to a size, or extends it with zeros.
    Truncate(u64),
}

/// What a client that has buffered writes sends with them. The times are by the node's clock, and
/// are limited to the last ten minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteExtras {
    /// When the pieces were written.
    pub written: Option<Timestamp>,
    /// The attributes that were changed after that, and when.
    pub attributes: Option<(InodeAttributes, Timestamp)>,
}

/// What the node does after it has applied a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Finish {
    /// The node keeps the data in memory.
    #[default]
    Nothing,
    /// The node commits the data as a new version, which is visible to all clients.
    Flush,
    /// The node commits the data, and makes it and all earlier changes durable.
    Fsync,
}
