//! Tracks the inodes and names that an undo leaves unchanged even though the selected operations
//! changed them.

use std::collections::{BTreeMap, BTreeSet};

use super::classify::Classified;
use super::conflicts::{Cause, ConflictPolicy, LostWork};
use super::groups::Groups;
use super::rows::Rows;
use crate::history::identity::Name;

/// The inodes that an undo excludes, either entirely or only with respect to their names.
#[derive(Clone)]
pub(super) struct Exclusions<'g> {
    groups: &'g Groups,
    /// Excluded groups of files that have shared a name.
    together: BTreeSet<u64>,
    /// Individually excluded inodes.
    whole: BTreeSet<u64>,
    /// Inodes that keep their current names but are otherwise undone.
    named: BTreeSet<u64>,
    /// Names that a foreign write has given to another inode.
    taken: BTreeSet<Name>,
}

impl<'g> Exclusions<'g> {
    pub(super) fn new(groups: &'g Groups) -> Self {
        Self {
            groups,
            together: BTreeSet::new(),
            whole: BTreeSet::new(),
            named: BTreeSet::new(),
            taken: BTreeSet::new(),
        }
    }

    pub(super) fn leave_taken(&mut self, name: Name) {
        self.taken.insert(name);
    }

    pub(super) fn is_taken(&self, name: &Name) -> bool {
        self.taken.contains(name)
    }

    /// Returns whether an inode is excluded together with every inode that has shared a name with
    /// it.
    pub(super) fn is_together(&self, ino: u64) -> bool {
        self.together.contains(&self.groups.of(ino))
    }

    pub(super) fn is_whole(&self, ino: u64) -> bool {
        self.whole.contains(&ino) || self.is_together(ino)
    }

    pub(super) fn is_named(&self, ino: u64) -> bool {
        self.named.contains(&ino) || self.is_whole(ino)
    }

    pub(super) fn len(&self) -> usize {
        self.together.len() + self.whole.len() + self.named.len()
    }

    pub(super) fn leave_whole(&mut self, ino: u64) {
        self.whole.insert(ino);
    }

    pub(super) fn leave_named(&mut self, ino: u64) {
        self.named.insert(ino);
    }

    /// Excludes the changes that a conflict affects, unless the conflict is overridden. A forced
    /// undo excludes as little as possible, and reverts everything that loses no foreign work.
    pub(super) fn leave(&mut self, choice: &ConflictPolicy, ino: u64, cause: &Cause) {
        if choice.overrules(ino, cause) {
            return;
        }
        match cause.loses {
            _ if !choice.forces() || !cause.can_force => {
                self.together.insert(self.groups.of(ino));
            }
            // The foreign changes to this inode are already preserved value by value.
            LostWork::Inode(of) if of == ino => {}
            _ => self.leave_named(ino),
        }
    }

    /// Propagates exclusions: an inode that keeps its name prevents another from getting that name
    /// back, so the other keeps its name too. Returns those inodes, each with the inode that
    /// occupies its old name.
    pub(super) fn spread(&mut self, classified: &Classified, rows: &Rows) -> Vec<(u64, u64)> {
        let mut wanted: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for (name, standing) in &classified.names {
            if let (Some(Some(was)), Some(is)) = (standing.before(), rows.names[name].now())
                && was.ino != is.ino
            {
                wanted.entry(is.ino).or_default().push(was.ino);
            }
        }
        let mut displaced = Vec::new();
        let there = wanted.keys().copied();
        let mut next: Vec<u64> = there.filter(|ino| self.is_named(*ino)).collect();
        while let Some(there) = next.pop() {
            for was in wanted.get(&there).into_iter().flatten() {
                if !self.is_named(*was) {
                    self.leave_named(*was);
                    displaced.push((*was, there));
                    next.push(*was);
                }
            }
        }
        displaced
    }
}
