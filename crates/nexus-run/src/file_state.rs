//! Describes the state of one path, in the real files or in a run: its type, content, mode and
//! owners.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::files::access_lists::AccessLists;
use crate::{clock, paths};

/// The number of a file in the run's content store.
pub(crate) type Content = u64;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct FileState {
    pub(crate) body: Body,
    /// Permission bits.
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// The modification time. A staged file uses the time of its content file instead.
    pub(crate) modified: i64,
    /// The access time that a command set, for anything but a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) accessed: Option<i64>,
    /// `None` if they are not known, as in the journals of earlier releases. A keep then leaves the lists that the
    /// path has or inherits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) access_lists: Option<Box<AccessLists>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Body {
    /// A file in the run's content store. Paths with the same content are hard links.
    Staged(Content),
    /// A real file, and its saved copy if there is one.
    Real {
        stamp: Stamp,
        copy: Option<Content>,
    },
    Directory,
    Link(#[serde(with = "paths::escaped")] PathBuf),
    Pipe,
    Socket,
    Device,
}

/// A fingerprint that detects changes to a real file. It omits the ctime, which also changes when a
/// hard link is added or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize, Serialize)]
pub(crate) struct Stamp {
    ino: u64,
    pub(crate) size: u64,
    modified: i64,
}

impl Stamp {
    pub(crate) fn new(ino: u64, size: u64, modified: i64) -> Self {
        Self {
            ino,
            size,
            modified,
        }
    }

    pub(crate) fn of(metadata: &Metadata) -> Self {
        Self {
            ino: metadata.ino(),
            size: metadata.size(),
            modified: modified(metadata),
        }
    }
}

pub(crate) fn modified(metadata: &Metadata) -> i64 {
    metadata.modified().map_or(0, clock::nanos)
}

/// Returns the time at which a file's inode last changed.
pub(crate) fn changed(metadata: &Metadata) -> i64 {
    let seconds = metadata.ctime().saturating_mul(1_000_000_000);
    seconds.saturating_add(metadata.ctime_nsec())
}

impl FileState {
    /// Returns the mode in git's notation, or `None` if git cannot store such an entry.
    pub(crate) fn git_mode(&self) -> Option<u32> {
        match self.body {
            Body::Link(_) => Some(0o120_000),
            _ if !self.is_file() => None,
            _ if self.mode & 0o100 == 0 => Some(0o100_644),
            _ => Some(0o100_755),
        }
    }

    /// Returns the same entry with another body.
    pub(crate) fn holding(&self, body: Body) -> Self {
        Self {
            body,
            ..self.clone()
        }
    }

    /// Returns a new entry with the mode, owners and times of this one.
    pub(crate) fn with(&self, body: Body) -> Self {
        Self {
            body,
            access_lists: None,
            ..*self
        }
    }

    pub(crate) fn has_access_list(&self) -> bool {
        let lists = self.access_lists.as_ref();
        lists.is_some_and(|it| !it.access.is_empty())
    }

    /// Returns whether the access control lists are equal, as far as they are known.
    pub(crate) fn has_lists_of(&self, other: &Self) -> bool {
        let both = self.access_lists.as_ref().zip(other.access_lists.as_ref());
        both.is_none_or(|(own, other)| own == other)
    }

    /// Returns whether the mode lets the group or others read where the other mode does not.
    pub(crate) fn is_more_readable_than(&self, other: &Self) -> bool {
        self.mode & !other.mode & 0o044 != 0
    }

    /// Returns the mode with no more for the group than for others.
    pub(crate) fn mode_for_any_group(&self) -> u32 {
        self.mode & (0o7707 | self.mode << 3 & 0o070)
    }

    pub(crate) fn has_owners_of(&self, other: &Self) -> bool {
        (self.uid, self.gid) == (other.uid, other.gid)
    }

    pub(crate) fn has_permissions_of(&self, other: &Self) -> bool {
        self.mode == other.mode && self.has_lists_of(other)
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.body == Body::Directory
    }

    pub(crate) fn is_file(&self) -> bool {
        matches!(self.body, Body::Staged(_) | Body::Real { .. })
    }

    pub(crate) fn kind(&self) -> &'static str {
        match self.body {
            Body::Staged(_) | Body::Real { .. } => "file",
            Body::Directory => "directory",
            Body::Link(_) => "link",
            Body::Pipe => "pipe",
            Body::Socket => "socket",
            Body::Device => "device",
        }
    }

    /// Returns the content in the run's store, if there is one.
    pub(crate) fn content(&self) -> Option<Content> {
        match self.body {
            Body::Staged(content) => Some(content),
            Body::Real { copy, .. } => copy,
            _ => None,
        }
    }

    pub(crate) fn stamp(&self) -> Option<Stamp> {
        match self.body {
            Body::Real { stamp, .. } => Some(stamp),
            _ => None,
        }
    }
}

/// Returns whether a mode gives the group something that others lack.
pub(crate) fn favours_group(mode: u32) -> bool {
    mode >> 3 & !mode & 7 != 0
}

pub(crate) fn is_directory(thing: Option<&FileState>) -> bool {
    thing.is_some_and(FileState::is_directory)
}
