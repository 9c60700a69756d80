//! [`Originals`]: gives a copy the access control lists of its source.
//!
//! `cp -a`, rsync and tar cannot read lists in the view. They do copy the modification time, so a new entry that is
//! given the time, size and mode of another is taken for its copy.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::time::SystemTime;

use fuser::{FileAttr, FileType};

use super::nodes::Ino;
use crate::files::access_lists::AccessLists;

/// What a copy has in common with its source.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Likeness {
    modified: SystemTime,
    /// `None` for a directory.
    size: Option<u64>,
    mode: u16,
}

impl Likeness {
    fn of(shown: &FileAttr) -> Option<Self> {
        let size = match shown.kind {
            FileType::RegularFile => Some(shown.size),
            FileType::Directory => None,
            _ => return None,
        };
        Some(Self {
            modified: shown.mtime,
            size,
            mode: shown.perm,
        })
    }
}

struct Original {
    /// The number of inodes that have this likeness.
    inodes: usize,
    lists: AccessLists,
}

/// The files and directories that the command has seen.
#[derive(Default)]
pub(super) struct Originals {
    by_likeness: HashMap<Likeness, Original>,
    likenesses: HashMap<Ino, Likeness>,
    /// The entries that the command has written and then given a time. It may set their modes later.
    copies: HashSet<Ino>,
}

impl Originals {
    /// Notes the attributes that the command is shown for an entry, in place of the earlier ones.
    pub(super) fn note(&mut self, shown: &FileAttr, lists: AccessLists) {
        let Some(likeness) = Likeness::of(shown) else {
            return;
        };
        if let Some(earlier) = self.likenesses.insert(shown.ino, likeness)
            && let Entry::Occupied(mut original) = self.by_likeness.entry(earlier)
        {
            original.get_mut().inodes -= 1;
            if original.get().inodes == 0 {
                original.remove();
            }
        }
        self.by_likeness
            .entry(likeness)
            .and_modify(|original| {
                original.inodes += 1;
                // Of two unrelated entries, either could be the source of a later copy.
                if !self.copies.contains(&shown.ino) {
                    original.lists.narrow_to(&lists);
                }
            })
            .or_insert(Original { inodes: 1, lists });
    }

    pub(super) fn note_copy(&mut self, ino: Ino) {
        self.copies.insert(ino);
    }

    /// Returns the lists of an entry's source, if it is a copy of a known one.
    pub(super) fn lists_for(&self, shown: &FileAttr) -> Option<&AccessLists> {
        let likeness = Likeness::of(shown).filter(|_| self.copies.contains(&shown.ino))?;
        Some(&self.by_likeness.get(&likeness)?.lists)
    }
}
