//! Separates a file from its backups. A backup is a file of whoever saved, so ours are removed and
//! those of others are left unchanged.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use nexus_kernel::{Result, Revision};

use super::super::classify::Classifier;
use super::super::rows::{InodeRows, Rows};
use super::super::timeline::{Known, Timeline};
use super::super::values::Contents;
use crate::history::identity::{Handover, Name};
use crate::records::InodeRecord;
use crate::tx::Tx;

/// The number of names after a file's own that are searched for copies of it.
const NEIGHBOURS: usize = 32;

impl Rows {
    /// Reduces the old inode of a handover to what remained of it, and returns its name if that is a
    /// backup. It keeps its history if it is a hard link, or `may_be_the_file` itself.
    pub(super) fn leave_behind(
        &mut self,
        handover: &Handover,
        may_be_the_file: bool,
    ) -> Option<Name> {
        let mut rows = self.inodes.remove(&handover.old)?;
        let writes = &rows.timeline.writes;
        let start = writes.partition_point(|(by, _)| *by < handover.freed);
        let name = match writes.get(start)?.1.as_ref()? {
            Known::Is(state) if state.links == 0 => return None,
            Known::Is(state) => Some((state.parent, state.name.clone())),
            Known::Collected => None,
        };
        let is_link = matches!(&rows.timeline.before, Some(Known::Is(state)) if state.links > 1);
        let is_backup = !is_link && !may_be_the_file;
        if is_backup {
            rows.timeline.before = None;
            rows.timeline.writes.drain(..start);
            rows.states.retain(|state| state.since >= handover.freed);
            rows.metadata.clear();
        }
        self.inodes.insert(handover.old, rows);
        name.filter(|_| is_backup)
    }
}

impl<F: Fn(Revision) -> bool> Classifier<'_, F> {
    /// Returns the backups that others made of our text by copying the file before they saved it, and
    /// takes them out of the undo. One that we replaced or deleted afterwards returns as they made it.
    pub(super) async fn leave_copies(
        &self,
        tx: &Tx<'_>,
        rows: &mut Rows,
        ino: u64,
    ) -> Result<Vec<u64>> {
        let file = &rows.inodes[&ino];
        let contents = file.timeline.side(Contents::of).writes;
        let pairs = contents
            .windows(2)
            .skip_while(|pair| !(self.ours)(pair[0].0));
        let replaced = pairs.filter(|pair| self.is_foreign_change(pair[1].0));
        let replaced = Vec::from_iter(
            replaced.filter_map(|pair| Some((pair[0].0, pair[0].1.as_ref()?.value()?.clone()))),
        );
        if replaced.is_empty() {
            return Ok(Vec::new());
        }
        let states = file
            .timeline
            .writes
            .iter()
            .filter_map(|(_, it)| it.as_ref()?.value());
        let names = BTreeSet::from_iter(states.map(|it| (it.parent, it.name.clone())));
        let is_ours = |file: &InodeRows| {
            file.timeline
                .side(Contents::of)
                .writes
                .last()
                .is_none_or(|(by, _)| (self.ours)(*by))
        };
        let is_copy = |made: Revision, copy: &InodeRecord| {
            let mut texts = replaced.iter();
            copy.size > 0 && texts.any(|(since, it)| *since < made && it.is_in(copy))
        };
        let mut copies = Vec::new();
        for (parent, name) in names {
            copies.extend(self.replaced_copies(rows, ino, &(parent, name.clone()), is_copy));
            for child in tx.view().children(parent, Some(&name), NEIGHBOURS).await?.0 {
                if child.name.starts_with(&name)
                    && child.dentry.ino != ino
                    && let Some(copy) = tx.view().inode(child.dentry.ino).await?
                    && is_copy(copy.revision, &copy.record)
                    && !rows.inodes.get(&child.dentry.ino).is_some_and(is_ours)
                {
                    rows.inodes.remove(&child.dentry.ino);
                    rows.names.remove(&(parent, child.name));
                    copies.push(child.dentry.ino);
                }
            }
        }
        Ok(copies)
    }

    /// Returns the copies of a file that we have since replaced or deleted, which the undo brings back.
    /// Forgets what we did before each was made, because it does not continue an older backup of ours.
    fn replaced_copies(
        &self,
        rows: &mut Rows,
        original: u64,
        file: &Name,
        is_copy: impl Fn(Revision, &InodeRecord) -> bool,
    ) -> Vec<u64> {
        let later = rows.names.range_mut((Excluded(file), Unbounded));
        let near = later.take_while(|(it, _)| it.0 == file.0 && it.1.starts_with(&file.1));
        let mut copies = Vec::new();
        for (name, row) in near.take(NEIGHBOURS) {
            for ino in row.inos() {
                if ino != original
                    && let Some(copy) = rows.inodes.get_mut(&ino)
                    && let Some((made, state)) = self.as_others_left(copy)
                    && (state.parent, &state.name) == (name.0, &name.1)
                    && is_copy(made, state)
                {
                    let mut writes = copy.timeline.writes.iter();
                    if writes.any(|(by, _)| *by < made && (self.ours)(*by)) {
                        start_after(row, made);
                        start_after(&mut copy.timeline, made);
                        for value in copy.metadata.values_mut() {
                            start_after(value, made);
                        }
                    }
                    copies.push(ino);
                }
            }
        }
        copies
    }

    /// Returns the last state that others gave a file, with its revision, if we changed it afterwards.
    fn as_others_left<'r>(&self, file: &'r InodeRows) -> Option<(Revision, &'r InodeRecord)> {
        let writes = &file.timeline.writes;
        let (since, state) = match writes.iter().rfind(|(by, _)| self.is_foreign_change(*by)) {
            Some((by, state)) => (*by, state),
            None => {
                let oldest = file.inherited.first().map_or(&file.states, |(_, it)| it);
                (oldest.first()?.since, &file.timeline.before)
            }
        };
        let state = state.as_ref()?.value().filter(|it| it.links > 0)?;
        let is_changed = writes.iter().any(|(by, _)| *by > since && (self.ours)(*by));
        is_changed.then_some((since, state))
    }
}

/// Drops the writes to a row up to and including a revision, and keeps the value that they left.
fn start_after<V>(row: &mut Timeline<V>, revision: Revision) {
    let end = row.writes.partition_point(|(by, _)| *by <= revision);
    if let Some((_, value)) = row.writes.drain(..end).next_back() {
        row.before = value;
    }
}
