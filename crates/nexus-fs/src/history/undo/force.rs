//! Narrows a forced undo, so that it reverts as much as it can without losing the work of other
//! operations.

use std::collections::BTreeSet;

use nexus_kernel::Revision;

use super::classify::{Classified, ClassifiedInode, Classifier};
use super::rows::{InodeRows, Rows};
use super::timeline::{Timeline, WriteStatus};
use super::values::Contents;

impl<F: Fn(Revision) -> bool> Classifier<'_, F> {
    /// Keeps each value that a foreign write changed after ours, and undoes only our writes after
    /// that one. Inodes being discarded are exempt. Returns the inodes that must be left entirely
    /// unchanged.
    pub(super) fn spare(
        &self,
        rows: &Rows,
        classified: &mut Classified,
        discarded: &BTreeSet<u64>,
    ) -> Vec<u64> {
        let mut whole = Vec::new();
        for (ino, inode) in &mut classified.inodes {
            let rows = &rows.inodes[ino];
            let spares = !inode.values_of_others().is_empty() && self.has_stayed(rows);
            if spares && !discarded.contains(ino) && !self.spare_inode(rows, inode) {
                whole.push(*ino);
            }
        }
        whole
    }

    /// Narrows the undo of one inode, and returns whether any part of it can still be undone.
    fn spare_inode(&self, rows: &InodeRows, inode: &mut ClassifiedInode) -> bool {
        let is_contested = !inode.contents.conflicts().is_empty();
        // The file cannot be removed without losing the foreign changes to its attributes or
        // metadata.
        let is_only_described = inode.goes() && !is_contested;
        if is_only_described {
            return false;
        }
        if inode.merged.is_some() {
            inode.contents = WriteStatus::Untouched;
        } else {
            self.spare_value(&rows.timeline.side(Contents::of), &mut inode.contents);
        }
        if inode.is_made {
            inode.attributes = WriteStatus::Untouched;
        } else {
            let attributes = self.attributes(rows);
            self.spare_value(&attributes, &mut inode.attributes);
        }
        for (key, standing) in &mut inode.metadata {
            self.spare_value(&rows.metadata[key], standing);
        }
        true
    }

    fn spare_value<V: Clone + PartialEq>(&self, row: &Timeline<V>, standing: &mut WriteStatus<V>) {
        let foreign = |revision| self.others.foreign(revision);
        let WriteStatus::Touched { before, by, .. } = standing else {
            return;
        };
        if by.is_empty() {
            return;
        }
        by.clear();
        match row.made_by_others(&self.ours, foreign) {
            Some(theirs) if theirs != row.now() => *before = theirs.clone(),
            _ => *standing = WriteStatus::Untouched,
        }
    }
}
