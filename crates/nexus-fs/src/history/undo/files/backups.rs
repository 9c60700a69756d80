//! Separates a file from its backups. A backup is a file of whoever saved, so ours are removed and
//! those of others are left unchanged.

use std::collections::BTreeSet;

use nexus_kernel::{Result, Revision};

use super::super::classify::Classifier;
use super::super::rows::{InodeRows, Rows};
use super::super::timeline::Known;
use super::super::values::Contents;
use crate::history::identity::{Handover, Name};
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
    /// takes them out of the undo.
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
            replaced.filter_map(|pair| Some((pair[0].0, pair[0].1.as_ref()?.value()?))),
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
        let mut copies = Vec::new();
        for (parent, name) in names {
            for child in tx.view().children(parent, Some(&name), NEIGHBOURS).await?.0 {
                if child.name.starts_with(&name)
                    && child.dentry.ino != ino
                    && let Some(copy) = tx.view().inode(child.dentry.ino).await?
                    && copy.record.size > 0
                    && replaced
                        .iter()
                        .any(|(since, it)| *since < copy.revision && it.is_in(&copy.record))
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
}
