//! Decides when applied entries are dropped from the Raft log.

use super::{Group, Task};

/// A log that is shorter than this fraction of its limit is not compacted at all.
const SHORT_SHARE: usize = 64;

impl Group {
    pub(super) fn ask_for_compaction(&mut self) {
        let (log, kept) = (self.raw.store(), self.tuning.kept_bytes);
        let is_long = log.bytes() > kept + kept / 4
            && self.dispensable(self.applied) > log.head.compacted_index;
        // Delay compaction for a lagging member. After a long snapshot fetch it would otherwise
        // need another snapshot at once.
        let is_awaited = log.bytes() < 4 * kept && self.has_laggard();
        if is_long && !is_awaited && !self.is_syncing {
            self.is_syncing = true;
            self.send_to_state(Task::Sync);
        }
    }

    /// Returns the last entry that may be compacted once the state machine has applied `index`.
    fn dispensable(&self, index: u64) -> u64 {
        match self.is_witness() {
            true => index.min(self.kept_by_all),
            false => index,
        }
    }

    /// Records that the state machine is durable up to `index`, and compacts the log.
    pub(crate) fn synced(&mut self, index: u64, revision: u64) {
        self.raw.mut_store().head.revision = revision;
        self.is_syncing = false;
        let (index, kept) = (self.dispensable(index), self.tuning.kept_bytes);
        self.raw.mut_store().compact(index, kept);
        self.write(false, Vec::new());
    }

    /// Records that the state machine has become durable up to `index` without being asked, and
    /// drops the entries that no member lacks. Most entries are thus deleted while the log's store
    /// still has them in its memtable, and are never written a second time.
    pub(crate) fn flushed(&mut self, index: u64, revision: u64) {
        let matched = self.raw.raft.prs().iter().map(|(_, it)| it.matched).min();
        // A follower is told only how far the voters that store files have come.
        let knows_all = self
            .members()
            .members
            .iter()
            .all(|it| it.votes && !it.is_witness);
        let index = index.min(match self.serves() {
            true => matched.unwrap_or(0),
            false if knows_all => self.kept_by_all,
            false => 0,
        });
        let (short, log) = (self.tuning.kept_bytes / SHORT_SHARE, self.raw.mut_store());
        if log.bytes() > short && index > log.head.compacted_index {
            log.head.revision = log.head.revision.max(revision);
            log.compact(index, short);
            self.write(false, Vec::new());
        }
    }
}
