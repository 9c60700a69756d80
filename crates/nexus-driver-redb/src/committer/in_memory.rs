//! Relaxed commits, which go into the active memtable without writing to the file.

use std::time::Instant;

use nexus_kernel::{Commit, Restoring, Revision, Txn, TxnId};
use nexus_resources::memory;
use redb::StorageError;

use super::{CloseQueueOnPanic, Committer};
use crate::batch::Failure;
use crate::evaluate::{Evaluated, Verdict, evaluate};
use crate::layers::Layers;
use crate::memtable::Memtable;
use crate::space::DiskSpace;

/// While memory is short, a memtable has this fraction of its configured size.
const PRESSED_SHARE: usize = 8;

impl Committer {
    /// Commits a relaxed transaction of about `bytes` bytes. Returns `None` if that would require a
    /// flush.
    pub(crate) fn commit_in_memory(&mut self, txn: &Txn, bytes: usize) -> Option<Verdict> {
        let _panics = CloseQueueOnPanic(self.queue.clone());
        match self.try_in_memory(txn, bytes) {
            Ok(verdict) => verdict,
            Err(error) => {
                let answer = Failure::before(error).answer();
                self.stop(&answer);
                Some(Err(answer))
            }
        }
    }

    /// Commits the relaxed transactions at the head of the queue and responds to them. Any `sync`
    /// requests among them wait for the next flush.
    pub(crate) fn serve_in_memory(&mut self) {
        while let Some(waiting) = self.queue.take_deferrable() {
            let Some(txn) = waiting.request.txn() else {
                self.wait_for_flush(waiting);
                continue;
            };
            let Some(verdict) = self.commit_in_memory(txn, waiting.bytes) else {
                return self.queue.put_back(vec![waiting]);
            };
            waiting.request.answer(verdict);
        }
    }

    /// Rejects a transaction if the disk may have no space for it, or if a restore is in progress.
    pub(super) fn admit(&mut self, txn: &Txn, now: Instant) -> nexus_kernel::Result<()> {
        let view = self.view.read();
        let view = view.as_ref().expect("only the committer closes the store");
        if view.restoring.is_some() {
            return Err(Restoring::refusal());
        }
        let Some(space) = &mut self.space else {
            return Ok(());
        };
        space.refresh(now);
        space.admit(txn, &view.below.base)
    }

    /// Returns the number of bytes that may be written to the disk without using its reserve.
    pub(super) fn spare_bytes(&self) -> u64 {
        self.space.as_ref().map_or(u64::MAX, DiskSpace::spare)
    }

    /// Claims the disk space for the memtables, and for `more` bytes of changes.
    pub(super) fn claim_space(&mut self, more: usize) {
        let buffered: usize = self.view().memtables().map(Memtable::bytes).sum();
        if let Some(space) = &mut self.space {
            space.claim_for(buffered + more);
        }
    }

    fn try_in_memory(&mut self, txn: &Txn, bytes: usize) -> Result<Option<Verdict>, StorageError> {
        if let Some(first) = txn.id.and_then(|id| self.recent.revision_of(id)) {
            return Ok(Some(Ok(Commit::Applied(first))));
        }
        let now = Instant::now();
        if let Err(refused) = self.admit(txn, now) {
            self.counters.evaluated(0, 1);
            return Ok(Some(Err(refused)));
        }
        if self.visible >= self.reserved || !self.makes_room(bytes, now) {
            return Ok(None);
        }
        let revision = self.visible.next();
        match self.evaluate(txn, revision)? {
            Evaluated::Rejected(verdict) => {
                self.counters.evaluated(0, 1);
                Ok(Some(verdict))
            }
            Evaluated::Applies(changes) => {
                self.publish(changes, revision, txn.id, now);
                Ok(Some(Ok(Commit::Applied(revision))))
            }
        }
    }

    fn evaluate(&self, txn: &Txn, revision: Revision) -> Result<Evaluated, StorageError> {
        let view = self.view();
        let memtables: Vec<_> = view.memtables().collect();
        let base = &view.below.base;
        evaluate(
            txn,
            revision,
            Layers {
                memtables: &memtables,
                base,
            },
        )
    }

    /// Returns whether `bytes` more may be buffered in memory, which also requires disk space for
    /// them. Seals the active memtable if it is full and the previous one has been flushed.
    pub(super) fn makes_room(&mut self, bytes: usize, now: Instant) -> bool {
        if bytes > self.memtable_bytes_max {
            return false;
        }
        let view = self.view();
        let in_memory: u64 = view.memtables().map(Memtable::file_bytes).sum();
        let limit = match memory::is_under_pressure() {
            // The size halves with each checkpoint, so that commits do not stall behind a large one.
            true => (self.memtable_bytes_max / PRESSED_SHARE)
                .max(view.below.memtable().map_or(0, Memtable::bytes) / 2)
                .max(bytes),
            false => self.memtable_bytes_max,
        };
        let fits = view.active.bytes() + bytes <= limit;
        let may_seal = view.sealed().is_none();
        drop(view);
        if in_memory + bytes as u64 > self.spare_bytes() {
            return false;
        }
        if !fits && may_seal {
            self.seal(now);
        }
        fits || may_seal
    }

    fn publish(&mut self, changes: Memtable, revision: Revision, id: Option<TxnId>, now: Instant) {
        match self.wal {
            Some(_) => self
                .unlogged
                .push(&changes, id.map(|id| (id, revision)), revision),
            None => self.unlogged.restart(revision),
        }
        if let Some(id) = id {
            self.recent.remember(id, revision);
        }
        self.counters.evaluated(1, 0);
        self.show(changes, revision, now);
        let left = self.reserved.0 - revision.0;
        if left <= self.relaxed_commits_max / 2 && self.view().sealed().is_none() {
            self.seal(now);
        }
    }

    /// Makes the changes up to `newest` visible in the active memtable.
    pub(super) fn show(&mut self, changes: Memtable, newest: Revision, now: Instant) {
        let mut view = self.view_mut();
        view.active.absorb(changes);
        view.revision = newest;
        drop(view);
        self.visible = newest;
        self.claim_space(0);
        if self.flush_at.is_none() {
            self.flush_at = Some(now + self.relaxed_delay_max);
            self.schedule();
        }
        self.newest.send_replace(newest);
    }
}
