//! The earlier merges of a fork into one target, which decide where the next merge starts.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use nexus_kernel::{Error, Guard, Op, Result, Revision, Value};

use crate::forks::pins::{MergedRecord, PartialMerge, PastMerge, TakenInode};
use crate::forks::{Epoch, Part};
use crate::keys;
use crate::records;
use crate::tx::{Tx, unchanged};
use crate::view::View;

/// The number of merges that are remembered for each fork and target.
const MERGES_MAX: usize = 100;
/// The limits of the partial merges between two whole ones: their number, the states of the fork that they
/// merged, and their inodes, which must fit in one row.
const PARTIAL_MAX: usize = 1_000;
const BASES_MAX: usize = 100;
const TAKEN_MAX: usize = 30_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Outcome {
    /// The fork had no changes.
    Idle,
    /// The fork had changes, but they left the target as it was.
    Empty,
    Changed,
}

pub(super) struct MergeHistory {
    fork: u64,
    target: u64,
    /// The revision of the fork from which the next merge counts changes.
    pub base: Revision,
    /// The merges that led to `base` since the fork's last update, oldest first.
    pub merges: Vec<PastMerge>,
    /// The merges before that update, which are only still listed for undo.
    earlier: Vec<PastMerge>,
    epoch: Epoch,
    /// The oldest merge that was left out because it is undone.
    undone: Option<Revision>,
    /// The commit of the last merge of any kind, or zero.
    pub written: Revision,
    partial: Vec<PartialMerge>,
    /// The base of each inode that a partial merge has taken since `base`, and its counterpart or 0.
    taken: HashMap<u64, (Revision, u64)>,
    counterparts: HashSet<u64>,
    /// The revisions that earlier merges have pinned.
    pinned: BTreeSet<Revision>,
    guards: Vec<Guard>,
}

impl MergeHistory {
    pub(super) async fn read(
        view: View<'_>,
        part: &Part,
        epoch: Epoch,
        target: u64,
    ) -> Result<Self> {
        let mut history = Self {
            fork: part.fork(),
            target,
            base: part.since,
            merges: Vec::new(),
            earlier: Vec::new(),
            epoch,
            undone: None,
            written: Revision::ZERO,
            partial: Vec::new(),
            taken: HashMap::new(),
            counterparts: HashSet::new(),
            pinned: BTreeSet::new(),
            guards: Vec::new(),
        };
        if let Some(row) = history.read_guarded(view, history.key()).await? {
            history.written = row.revision;
            let record = MergedRecord::read(row)?;
            history.base = Revision(record.revision);
            history.pinned = record.pinned_in(epoch);
            let recent = record.recent.into_iter();
            (history.earlier, history.merges) = recent.partition(|it| it.commit < epoch.since.0);
            history.partial = record.partial;
            for merge in &mut history.partial {
                if merge.commit < epoch.since.0 {
                    merge.taken.clear();
                }
            }
            history.drop_undone(view).await?;
            history.apply_partial(view).await?;
        }
        Ok(history)
    }

    /// Gives the inodes of the partial merges since `base` their own bases, unless those merges are undone.
    async fn apply_partial(&mut self, view: View<'_>) -> Result<()> {
        let partial = std::mem::take(&mut self.partial);
        for merge in &partial {
            let mark = keys::undo_mark(Revision(merge.commit));
            if merge.base == self.base.0 && self.read_guarded(view, mark).await?.is_none() {
                for inode in &merge.taken {
                    self.taken
                        .insert(inode.ino, (Revision(merge.merged), inode.counterpart));
                }
            }
        }
        self.partial = partial;
        self.counterparts = self.taken.values().map(|it| it.1).collect();
        Ok(())
    }

    /// Returns the revision of the fork from which the changes of an inode count.
    pub(super) fn base_of(&self, ino: u64) -> Revision {
        self.taken.get(&ino).map_or(self.base, |it| it.0)
    }

    /// Returns the bases of all inodes.
    pub(super) fn bases(&self) -> BTreeSet<Revision> {
        self.taken
            .values()
            .map(|it| it.0)
            .chain([self.base])
            .collect()
    }

    /// Returns the inode of the target into which a partial merge has merged an inode of the fork.
    pub(super) fn counterpart_of(&self, ino: u64) -> Option<u64> {
        self.taken.get(&ino).map(|it| it.1).filter(|it| *it != 0)
    }

    pub(super) fn is_counterpart(&self, ours: u64) -> bool {
        self.counterparts.contains(&ours)
    }

    /// Leaves out the latest merges if they are undone, so that their changes are merged again.
    async fn drop_undone(&mut self, view: View<'_>) -> Result<()> {
        while let Some(last) = self.merges.iter().rposition(|merge| !merge.is_empty) {
            let commit = Revision(self.merges[last].commit);
            let mark = self.read_guarded(view, keys::undo_mark(commit)).await?;
            if mark.is_none() {
                break;
            }
            self.base = Revision(self.merges[last].base);
            self.undone = Some(commit);
            self.merges.truncate(last);
        }
        Ok(())
    }

    /// Explains a failure to read the base, which is not pinned if a merge was undone.
    pub(super) fn explain(&self, error: Error) -> Error {
        match self.undone {
            Some(merge) if is_collected(&error) => Error::conflict(
                "an earlier merge of this fork was undone, and retention has removed the state \
                 that is needed to repeat it; undo that undo, or copy the files from the fork",
            )
            .with("undone_merge", merge),
            _ => error,
        }
    }

    /// Records a merge of the fork at `merged`, and pins that state as the base of the next one.
    pub(super) async fn append(
        &self,
        tx: &mut Tx<'_>,
        merged: Revision,
        outcome: Outcome,
    ) -> Result<()> {
        let mut recent = self.recent();
        let is_idle = outcome == Outcome::Idle;
        // Consecutive idle merges count as one, so that polling does not displace the others.
        if !(is_idle && self.merges.last().is_some_and(|last| last.is_idle)) {
            recent.push(PastMerge {
                base: self.base.0,
                commit: 0,
                is_empty: outcome != Outcome::Changed,
                is_idle,
            });
        }
        recent.drain(..recent.len().saturating_sub(MERGES_MAX));
        let record = MergedRecord {
            revision: merged.0,
            recent,
            partial: self.kept_partial(),
        };
        self.write(tx, record).await
    }

    /// Records a merge of only some inodes of the fork at `merged`, and pins that state as their base.
    pub(super) async fn append_partial(
        &self,
        tx: &mut Tx<'_>,
        merged: Revision,
        outcome: Outcome,
        taken: Vec<TakenInode>,
    ) -> Result<()> {
        let mut partial = self.kept_partial();
        partial.push(PartialMerge {
            base: self.base.0,
            commit: 0,
            merged: merged.0,
            is_empty: outcome != Outcome::Changed,
            taken,
        });
        let is_open = |it: &&PartialMerge| it.commit == 0 || it.commit > self.epoch.since.0;
        let since_base = partial.iter().filter(|it| it.base == self.base.0);
        let open = since_base.filter(is_open).count();
        let inodes: usize = partial.iter().map(|it| it.taken.len()).sum();
        partial.drain(..partial.len().saturating_sub(PARTIAL_MAX));
        let record = MergedRecord {
            revision: self.base.0,
            recent: self.recent(),
            partial,
        };
        // One pin is for the base of all other inodes.
        if open > PARTIAL_MAX || inodes > TAKEN_MAX || record.pinned().len() > BASES_MAX + 1 {
            return Err(Error::limit(
                "between two whole merges, a fork can have 1000 partial ones, of 30000 entries in 100 of \
                 its states; merge all the rest at once",
            ));
        }
        self.write(tx, record).await
    }

    fn recent(&self) -> Vec<PastMerge> {
        [&self.earlier[..], &self.merges[..]].concat()
    }

    /// Makes a commit fail if another merge or an undo has changed this history.
    pub(super) fn guard(&self, tx: &mut Tx<'_>) {
        for guard in &self.guards {
            tx.add_guard(guard.clone());
        }
    }

    /// Returns the partial merges. Those from before `base` are only still listed for undo.
    fn kept_partial(&self) -> Vec<PartialMerge> {
        let mut partial = self.partial.clone();
        for merge in partial.iter_mut().filter(|it| it.base != self.base.0) {
            merge.taken.clear();
        }
        partial
    }

    async fn write(&self, tx: &mut Tx<'_>, record: MergedRecord) -> Result<()> {
        self.guard(tx);
        tx.also(Op::Put(self.key(), records::encode(&record)));
        let (pinned, fork, target) = (record.pinned_in(self.epoch), self.fork, self.target);
        for old in self.pinned.difference(&pinned) {
            tx.also(Op::Delete(keys::merge_pin(*old, fork, target)));
        }
        for new in &pinned {
            if !self.pinned.contains(new) {
                tx.hold_revision(*new, keys::merge_pin(*new, fork, target))
                    .await?;
            }
        }
        Ok(())
    }

    fn key(&self) -> Bytes {
        keys::merged(self.fork, self.target)
    }

    async fn read_guarded(&mut self, view: View<'_>, key: Bytes) -> Result<Option<Value>> {
        let row = view.get(&key).await?;
        self.guards
            .push(unchanged(key, row.as_ref().map(|row| row.revision)));
        Ok(row)
    }
}

/// Returns whether a read failed because retention has removed that state.
pub(super) fn is_collected(error: &Error) -> bool {
    error.fact("oldest_readable").is_some()
}
