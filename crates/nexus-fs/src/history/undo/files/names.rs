//! Rewrites the rows of names so that they refer to files instead of inodes.

use std::collections::{BTreeSet, HashMap};

use nexus_kernel::Revision;
use nexus_text::sqlite::database_of;

use super::super::rows::Rows;
use super::super::timeline::{IMPLIED, Timeline};
use crate::history::identity::{Handover, Name};
use crate::records::DentryRecord;

pub(super) struct Names {
    by_inode: HashMap<u64, Vec<Name>>,
    /// The names at which others have put a backup, each with its inode.
    overwritten: Vec<(Name, u64)>,
}

impl Names {
    pub(super) fn of(rows: &Rows) -> Self {
        let mut by_inode = HashMap::<u64, Vec<Name>>::new();
        for (name, row) in &rows.names {
            for ino in row.inos() {
                by_inode.entry(ino).or_default().push(name.clone());
            }
        }
        let overwritten = Vec::new();
        Self {
            by_inode,
            overwritten,
        }
    }

    pub(super) fn overwrite(&mut self, name: Name, backup: u64) {
        self.overwritten.push((name, backup));
    }

    /// Makes the names that a file has had point to its last inode. The names under which its inodes
    /// were prepared are forgotten, and those of its backups stay as they are.
    pub(super) fn unite(&self, rows: &mut Rows, chain: &[Handover], inos: &[u64]) {
        let last = inos[chain.len()];
        let mut spans = HashMap::<u64, Vec<[Revision; 2]>>::new();
        for (index, ino) in inos.iter().enumerate() {
            let since = index
                .checked_sub(1)
                .map_or(Revision::ZERO, |it| chain[it].filled);
            let until = chain.get(index).map_or(IMPLIED, |it| it.freed);
            spans.entry(*ino).or_default().push([since, until]);
        }
        let united = |entry: DentryRecord, end: Revision| {
            let mut own = spans.get(&entry.ino).into_iter().flatten();
            match own.find(|[_, until]| end <= *until) {
                Some([since, _]) => (end > *since).then_some(DentryRecord { ino: last, ..entry }),
                None => Some(entry),
            }
        };
        let freed = BTreeSet::from_iter(chain.iter().map(|it| it.freed));
        let names = BTreeSet::from_iter(
            inos.iter()
                .filter_map(|ino| self.by_inode.get(ino))
                .flatten(),
        );
        for name in names {
            let Some(row) = rows.names.get_mut(name) else {
                continue;
            };
            let (mut end, mut next) = (IMPLIED, None::<DentryRecord>);
            for (by, entry) in row.writes.iter_mut().rev() {
                // The name is not free in the middle of a save.
                let refilled = next.filter(|it| it.ino == last && freed.contains(by));
                *entry = entry.and_then(|it| united(it, end)).or(refilled);
                (end, next) = (IMPLIED.min(*by), *entry);
            }
            row.before = row.before.and_then(|it| united(it, end));
            row.forget_repeated();
        }
    }

    /// Forgets what we did at a name if none of it is left, so that the name can be used again
    /// without a conflict: by a backup, which would have replaced anything, or by a temporary file.
    pub(super) fn finish(self, rows: &mut Rows, ours: impl Fn(Revision) -> bool) {
        let mut replaced = BTreeSet::new();
        for (name, backup) in self.overwritten {
            if let Some(row) = rows.names.get_mut(&name)
                && let Some(at) = row
                    .writes
                    .iter()
                    .position(|(_, it)| it.is_some_and(|it| it.ino == backup))
            {
                replaced.extend(row.inos());
                row.before = None;
                row.writes.drain(..at);
            }
        }
        for ((_, name), row) in &mut rows.names {
            row.inos().iter().for_each(|ino| _ = replaced.remove(ino));
            // What we wrote to the journal of a database outlasts the journal.
            if database_of(name) == name {
                forget_visits(row, &ours);
            }
        }
        rows.inodes
            .retain(|ino, it| it.is_there() || !replaced.contains(ino));
    }
}

/// Drops each sequence of our writes that found a name free and left it free for a foreign write.
fn forget_visits(row: &mut Timeline<DentryRecord>, ours: impl Fn(Revision) -> bool) {
    let writes = std::mem::take(&mut row.writes);
    let mut runs = writes
        .chunk_by(|one, other| ours(one.0) == ours(other.0))
        .peekable();
    while let Some(run) = runs.next() {
        let is_visit = ours(run[0].0) && row.now().is_none() && run[run.len() - 1].1.is_none();
        if !is_visit || runs.peek().is_none() {
            row.writes.extend_from_slice(run);
        }
    }
}
