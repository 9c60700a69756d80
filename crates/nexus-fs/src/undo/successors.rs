//! Treats files that have replaced each other as one file during an undo.
//!
//! Many programs save by writing a new file and renaming it over the old one. To a user who works
//! with paths, that is one file with a new content. If such a file has foreign writes, it and the
//! files that it replaced are therefore handled as a single file, represented by the newest inode.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_kernel::Revision;

use super::classify::Classifier;
use super::rows::{InodeRows, Rows};
use super::timeline::{Known, Timeline};
use super::values::{Contents, naming};
use crate::records::{DentryRecord, InodeRecord, kind_of};
use crate::types::FileKind;

/// Maps each file to the file that it replaced and the revision of the replacement.
type Replaced = BTreeMap<u64, (u64, Revision)>;

impl<F: Fn(Revision) -> bool> Classifier<'_, F> {
    /// Combines the files that have replaced each other, if they have foreign writes after ours.
    /// Files being discarded are not combined.
    pub(super) fn unite(&self, rows: &mut Rows, discarded: &BTreeSet<u64>) {
        let replaced = self.replaced(rows);
        let older: BTreeSet<u64> = replaced.values().map(|(older, _)| *older).collect();
        let mut united: BTreeMap<u64, u64> = BTreeMap::new();
        for last in replaced.keys() {
            if older.contains(last) || discarded.contains(last) {
                continue;
            }
            let mut line = vec![*last];
            while let Some((older, _)) = replaced.get(&line[line.len() - 1]) {
                line.push(*older);
            }
            if !line.iter().all(|ino| rows.inodes.contains_key(ino)) {
                // One of these files has already been combined with another.
                continue;
            }
            let whole = CombinedHistory::of(&line, &replaced, rows);
            if self.is_contested(&whole) {
                line.iter().skip(1).for_each(|older| {
                    united.insert(*older, *last);
                });
                rows.inherit(&line, whole);
            }
        }
        for row in rows.names.values_mut() {
            if row.inos().iter().any(|ino| united.contains_key(ino)) {
                let named = |dentry: &DentryRecord| DentryRecord {
                    ino: united.get(&dentry.ino).copied().unwrap_or(dentry.ino),
                    kind: dentry.kind,
                };
                *row = row.part(|dentry| Some(named(dentry)));
            }
        }
    }

    /// Returns which files replaced which. Each file is paired with the file that it was created to
    /// replace.
    fn replaced(&self, rows: &Rows) -> Replaced {
        let mut replaced = Replaced::new();
        for row in rows.names.values() {
            // The last entry at this name and, if the name is now free, the revision that removed
            // it.
            let (mut last, mut removed) = (row.before, None);
            for (by, value) in &row.writes {
                let Some(new) = value else {
                    removed = removed.or(Some(*by));
                    continue;
                };
                let gone = removed.take().unwrap_or(*by);
                let old = last.replace(*new).filter(|old| old.ino != new.ino);
                if let Some(old) = old.filter(|old| is_file(old) && is_file(new))
                    && (self.ours)(gone) == (self.ours)(*by)
                    && is_deleted_by(rows, old.ino, gone)
                    && self.is_made_for(rows, new.ino, *by)
                    && made(rows, old.ino) < made(rows, new.ino)
                    && replaced.get(&new.ino).is_none_or(|(_, at)| by < at)
                {
                    replaced.insert(new.ino, (old.ino, *by));
                }
            }
        }
        replaced
    }

    /// Returns whether a file was new when it got its name at `put`, and had been written only by
    /// the same side.
    fn is_made_for(&self, rows: &Rows, ino: u64, put: Revision) -> bool {
        let Some(rows) = rows.inodes.get(&ino) else {
            return false;
        };
        let by_us = (self.ours)(put);
        let mut writes = rows.timeline.writes.iter().take_while(|(by, _)| *by <= put);
        rows.timeline.before.is_none() && writes.all(|(by, _)| (self.ours)(*by) == by_us)
    }

    /// Returns whether foreign writes changed or moved a file after our first write.
    fn is_contested(&self, whole: &CombinedHistory) -> bool {
        let contents = whole.record.side(Contents::of);
        let mut writes = contents.writes.iter().map(|(by, _)| *by);
        let Some(first) = writes.find(|by| (self.ours)(*by)) else {
            return false;
        };
        let mut names = self
            .changes_of_others(&whole.record.side(naming))
            .into_iter();
        let mut metadata = whole.metadata.values();
        let is_made = contents.before.is_none();
        !self.raw_standing(&contents).conflicts().is_empty()
            || names.any(|by| by > first)
            || metadata.any(|row| match is_made {
                // Foreign metadata on a file of ours was passed from each inode to the next.
                true => !self.changes_of_others(row).is_empty(),
                false => !self.raw_standing(row).conflicts().is_empty(),
            })
    }
}

/// Returns whether a file lost its last name at the revision `by`.
fn is_deleted_by(rows: &Rows, ino: u64, by: Revision) -> bool {
    let Some(rows) = rows.inodes.get(&ino) else {
        return false;
    };
    let names = rows
        .timeline
        .side(|record| (record.links > 0).then_some(()));
    names.writes.contains(&(by, None))
}

/// Returns the revision that created a file, or zero if it is older than the history that was read.
fn made(rows: &Rows, ino: u64) -> Revision {
    let own = rows.inodes.get(&ino).map(|rows| &rows.timeline);
    let own = own.filter(|own| own.before.is_none());
    let first = own.and_then(|own| own.writes.first());
    first.map_or(Revision::ZERO, |(by, _)| *by)
}

/// The combined history of files that have replaced each other, as seen through their name.
struct CombinedHistory {
    record: Timeline<Known<InodeRecord>>,
    metadata: BTreeMap<String, Timeline<Known<Bytes>>>,
}

impl CombinedHistory {
    /// Combines the files in `line`, which are ordered newest first.
    fn of(line: &[u64], replaced: &Replaced, rows: &Rows) -> Self {
        let nothing = Timeline::default();
        let all = line.iter().rev().map(|ino| {
            let since = replaced.get(ino).map(|(_, at)| *at);
            (since, &rows.inodes[ino])
        });
        let all: Vec<(Option<Revision>, &InodeRows)> = all.collect();
        let keys: BTreeSet<&String> = all.iter().flat_map(|(_, it)| it.metadata.keys()).collect();
        let metadata = keys.into_iter().map(|key| {
            let parts = all.iter().map(|(since, it)| {
                let own = it.metadata.get(key);
                (*since, own.unwrap_or(&nothing))
            });
            (key.clone(), joined(&parts.collect::<Vec<_>>()))
        });
        let records = all.iter().map(|(since, it)| (*since, &it.timeline));
        Self {
            record: joined(&records.collect::<Vec<_>>()),
            metadata: metadata.collect(),
        }
    }
}

/// Concatenates timelines, each starting at the revision at which it replaced the previous one.
fn joined<V: Clone + PartialEq>(parts: &[(Option<Revision>, &Timeline<V>)]) -> Timeline<V> {
    let mut whole = Timeline::default();
    for (index, (since, part)) in parts.iter().enumerate() {
        let end = parts.get(index + 1).and_then(|(since, _)| *since);
        let earlier = part
            .writes
            .partition_point(|(by, _)| since.is_some_and(|at| *by <= at));
        let later = part.writes[earlier..].iter();
        let later = later.take_while(|(by, _)| end.is_none_or(|end| *by < end));
        let first = match earlier.checked_sub(1) {
            Some(last) => part.writes[last].1.clone(),
            None => part.before.clone(),
        };
        match since {
            Some(since) => whole.writes.push((*since, first)),
            None => whole.before = first,
        }
        whole.writes.extend(later.cloned());
    }
    whole.forget_repeated();
    whole
}

impl Rows {
    /// Makes the newest file in `line` represent all of them.
    fn inherit(&mut self, line: &[u64], whole: CombinedHistory) {
        let older = line[1..].iter();
        let older: Vec<(u64, InodeRows)> = older
            .filter_map(|ino| Some((*ino, self.inodes.remove(ino)?)))
            .collect();
        if let Some(last) = self.inodes.get_mut(&line[0]) {
            last.timeline = whole.record;
            last.metadata = whole.metadata;
            last.more_than_names |= older.iter().any(|(_, older)| older.more_than_names);
            let states = older.into_iter().map(|(ino, older)| (ino, older.states));
            last.inherited = states.collect();
        }
    }
}

fn is_file(dentry: &DentryRecord) -> bool {
    kind_of(dentry.kind).ok() == Some(FileKind::File)
}
