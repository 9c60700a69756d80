//! The earlier merges of a fork into one target, which decide where the next merge starts.

use bytes::Bytes;
use nexus_kernel::{Error, Guard, Op, Result, Revision, Value};

use crate::forks::Part;
use crate::forks::pins::{MergedRecord, PastMerge};
use crate::keys;
use crate::records;
use crate::tx::{Tx, unchanged};
use crate::view::View;

/// The number of merges that are remembered for each fork and target.
const MERGES_MAX: usize = 100;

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
    /// The merges that led to `base`, oldest first.
    pub merges: Vec<PastMerge>,
    /// The oldest merge that was left out because it is undone.
    undone: Option<Revision>,
    /// The revision that the last merge pinned.
    pinned: Option<Revision>,
    guards: Vec<Guard>,
}

impl MergeHistory {
    pub(super) async fn read(view: View<'_>, part: &Part, target: u64) -> Result<Self> {
        let mut history = Self {
            fork: part.fork(),
            target,
            base: part.since,
            merges: Vec::new(),
            undone: None,
            pinned: None,
            guards: Vec::new(),
        };
        if let Some(row) = history.read_guarded(view, history.key()).await? {
            let record: MergedRecord = records::decode(row.bytes)?;
            history.base = Revision(record.revision);
            history.pinned = Some(history.base);
            history.merges = record.recent;
            if let Some(last) = history.merges.last_mut() {
                last.commit = row.revision.0;
            }
            history.drop_undone(view).await?;
        }
        Ok(history)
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
        let mut recent = self.merges.clone();
        let is_idle = outcome == Outcome::Idle;
        // Consecutive idle merges count as one, so that polling does not displace the others.
        if !(is_idle && recent.last().is_some_and(|last| last.is_idle)) {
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
        };
        for guard in &self.guards {
            tx.add_guard(guard.clone());
        }
        tx.also(Op::Put(self.key(), records::encode(&record)));
        let pin = |revision: Revision| keys::merge_pin(revision, self.fork, self.target);
        if let Some(pinned) = self.pinned.filter(|pinned| *pinned != merged) {
            tx.also(Op::Delete(pin(pinned)));
        }
        tx.hold_revision(merged, pin(merged)).await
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
