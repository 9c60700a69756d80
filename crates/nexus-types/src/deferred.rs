//! The changes that a mount answers under a subtree lease and sends to the node later.

use bytes::Bytes;
use nexus_kernel::Timestamp;

use crate::{Ino, NewInode, SetAttributes};

/// A change that a program was told of before the node applied it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeferredChange {
    /// Grows from each change to the next, so that the node applies no change twice.
    pub sequence: u64,
    /// When the program made the change, by the node's clock.
    pub time: Timestamp,
    /// The inode that is created or changed. The change is refused if a name leads to another.
    pub ino: Ino,
    /// What is done.
    pub action: DeferredAction,
}

/// A directory's inode and a name in it.
pub type EntryName = (Ino, String);

/// What a [`DeferredChange`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeferredAction {
    /// Creates the inode, whose number the client has reserved.
    Make {
        /// An unused name.
        at: EntryName,
        /// The type, mode and owner.
        new: NewInode,
        /// The content of a file.
        content: Bytes,
        /// When that content was written, if that was after the creation.
        written: Option<Timestamp>,
    },
    /// Gives an empty file this content.
    Fill(Bytes),
    /// Removes a name.
    Remove {
        /// The name.
        at: EntryName,
        /// Whether the inode is a directory, which must be empty.
        directory: bool,
    },
    /// Renames an entry.
    Rename {
        /// The old name.
        from: EntryName,
        /// The new name.
        to: EntryName,
        /// The inode that has the new name. Without one, the name must be unused.
        replaced: Option<Ino>,
    },
    /// Changes attributes other than the size.
    SetAttributes(SetAttributes),
}
