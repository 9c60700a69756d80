//! Undo marks: the rows that record which operations are undone, and by which commit.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_kernel::{Freshness, Guard, Op, Result, Revision, Value};

use super::selection::Part;
use crate::history::hidden_versions::DELETE_VERSION;
use crate::history::log::{Record, UNDO};
use crate::keys;
use crate::session::Session;
use crate::tx::Tx;

impl Session {
    /// Returns those of the operations that are already undone, each with the commit that undid it.
    pub(crate) async fn marks(
        &self,
        revisions: impl Iterator<Item = &Revision>,
    ) -> Result<BTreeMap<Revision, Revision>> {
        let revisions: Vec<Revision> = revisions.copied().collect();
        let keys: Vec<Bytes> = revisions.iter().map(|r| keys::undo_mark(*r)).collect();
        let mut marks = BTreeMap::new();
        let metastore = &self.zone.metastore;
        let items_max = metastore.limits().txn_items_max;
        for (revisions, keys) in revisions.chunks(items_max).zip(keys.chunks(items_max)) {
            let found = metastore.get_many(keys, Freshness::Linearizable).await?;
            let found = revisions.iter().zip(found);
            marks.extend(found.filter_map(|(of, mark)| Some((*of, marked_by(&mark?)))));
        }
        Ok(marks)
    }
}

/// Returns the commit that undid an operation. This is the revision of the mark's row or, if the
/// mark was rewritten later, the revision stored in it.
fn marked_by(mark: &Value) -> Revision {
    match mark.bytes.is_empty() {
        true => mark.revision,
        false => Revision(keys::last_number(&mark.bytes)),
    }
}

/// Returns what is needed of a record to plan the marks. Most operations affect only their own mark.
pub(super) fn summary(record: &Record) -> Option<Record> {
    match record.operation.as_deref()? {
        DELETE_VERSION => Some(record.clone()),
        UNDO => Some(record.with_changes(Vec::new())),
        _ => None,
    }
}

/// The operations whose status an undo changes.
#[derive(Default)]
pub(super) struct Marks {
    all: BTreeMap<Revision, MarkChange>,
    /// Those that deleted a version, each with whether it is in effect afterwards.
    pub deletions: Vec<(Record, bool)>,
}

/// The new status of an operation.
#[derive(Clone, Copy, PartialEq)]
enum MarkChange {
    /// The operation is undone by this commit.
    Undone,
    /// The operation is undone by an earlier undo that is back in effect.
    UndoneAgain(Revision),
    /// The operation is back in effect, because its undo is being undone.
    InEffect,
}

impl Session {
    /// Finds the marks to write. If an undo is itself undone, the operations that it undid are back in
    /// effect, and so on recursively.
    pub(super) async fn plan_marks(&self, part: &Part<'_>) -> Result<Marks> {
        let mut deletions = Vec::new();
        let mut all: BTreeMap<Revision, MarkChange> = BTreeMap::new();
        let mut work: Vec<(Record, bool)> = Vec::new();
        for revision in &part.operations {
            all.insert(*revision, MarkChange::Undone);
            work.extend(
                part.selection
                    .records
                    .get(revision)
                    .map(|it| (it.clone(), false)),
            );
        }
        while let Some((record, stands)) = work.pop() {
            if record.operation.as_deref() == Some(DELETE_VERSION) {
                deletions.push((record, stands));
                continue;
            }
            // A partial undo has marked none of its operations.
            if record.partly {
                continue;
            }
            let about: Vec<Revision> = record.about.clone();
            let about = about.into_iter().filter(|of| !all.contains_key(of));
            let about: Vec<Revision> = about.collect();
            let marks = self.marks(about.iter()).await?;
            let by_it = |of: &Revision| marks.get(of) == Some(&record.revision);
            let turned = about.into_iter().filter(|of| by_it(of) != stands);
            let turned: Vec<Revision> = turned.collect();
            let becomes = match stands {
                true => MarkChange::UndoneAgain(record.revision),
                false => MarkChange::InEffect,
            };
            all.extend(turned.iter().map(|of| (*of, becomes)));
            let heads = self.of_records(&turned, |it| summary(&it)).await?;
            work.extend(
                heads
                    .into_values()
                    .flatten()
                    .map(|record| (record, !stands)),
            );
        }
        all.retain(|revision, _| !part.unfinished.contains(revision));
        Ok(Marks { all, deletions })
    }
}

/// Writes the marks in the same commit as the undo, so that a concurrent undo of the same operations
/// fails.
pub(super) async fn write_marks(tx: &mut Tx<'_>, marks: &Marks, wholly: bool) -> Result<()> {
    let all = &marks.all;
    if !wholly {
        tx.leaves_some();
    }
    let keys: Vec<Bytes> = all.keys().map(|of| keys::undo_mark(*of)).collect();
    let rows = tx.get_many(&keys).await?;
    let mut absent: Vec<Revision> = Vec::new();
    for ((key, row), of) in keys.iter().zip(&rows).zip(all.keys()) {
        match row {
            // Undoing the commit that wrote this mark would change rows that a complete undo
            // already guards. A partial undo does not guard them all, so it guards the mark.
            Some(_) if wholly => {}
            Some(row) => tx.add_guard(Guard::RevisionIs(key.clone(), row.revision)),
            None => absent.push(*of),
        }
    }
    // Use one guard for consecutive revisions, which a session's operations mostly are.
    for run in absent.chunk_by(|one, other| one.next() == *other) {
        let range = keys::undo_marks(run[0], run[run.len() - 1]);
        tx.add_guard(Guard::RangeEmpty(range));
    }
    for (key, becomes) in keys.into_iter().zip(all.values()) {
        match becomes {
            // Part of the operation is still in effect.
            MarkChange::Undone | MarkChange::UndoneAgain(_) if !wholly => {}
            MarkChange::Undone => tx.also(Op::Put(key, Bytes::new())),
            MarkChange::UndoneAgain(by) => {
                let by = Bytes::copy_from_slice(&by.0.to_be_bytes());
                tx.also(Op::Put(key, by));
            }
            MarkChange::InEffect => tx.also(Op::Delete(key)),
        }
    }
    Ok(())
}
