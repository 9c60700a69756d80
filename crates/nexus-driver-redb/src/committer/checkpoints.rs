//! Moves the memtables into the file: in the background, or at once for changes that do not go
//! through the write-ahead log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use nexus_kernel::Revision;

use super::Committer;
use crate::batch::{Batch, Facts, Failure};
use crate::error;
use crate::flush::{Flush, Flushed};
use crate::layers::{FileRows, FrozenLayers, Sealed};
use crate::memtable::Memtable;
use crate::recent::TxnIds;
use crate::wal::Wal;

/// The delay before a checkpoint is retried after its barrier failed, or on a full disk.
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Committer {
    /// Seals the active memtable and schedules an immediate checkpoint.
    pub(super) fn seal(&mut self, now: Instant) {
        let ids = self.recent.take_fresh(self.visible);
        // Only a store that has had relaxed commits lately needs a new reservation.
        let facts = self.facts(self.visible, self.reserved > self.stored);
        let mut view = self.view_mut();
        let sealed = Sealed {
            changes: std::mem::take(&mut view.active),
            ids,
            facts,
        };
        view.below = Arc::new(FrozenLayers {
            sealed: Some(Arc::new(sealed)),
            base: view.below.base.clone(),
        });
        drop(view);
        self.flush_at = Some(now);
        self.schedule();
    }

    /// Seals the changes that are due to be written to the file, and returns their checkpoint.
    pub(crate) fn begin_flush(&mut self) -> Option<Flush> {
        let now = Instant::now();
        let is_urgent = !self.syncing.is_empty() && self.loggable().is_none();
        let is_due = is_urgent || self.flush_at.is_some_and(|at| at <= now);
        if self.flushing || !is_due || self.postpones_for_space(now) {
            self.schedule();
            return None;
        }
        // Seal even if no row changed, because the commit's revision must never be reused.
        if self.view().sealed().is_none() && self.stored < self.visible {
            self.seal(now);
        }
        let sealed = self.view().sealed().map(|sealed| sealed.facts.newest);
        let has_more = sealed.is_some_and(|newest| newest < self.visible);
        self.flush_at = has_more.then(|| now + self.relaxed_delay_max);
        self.flushing = sealed.is_some();
        self.schedule();
        let view = self.view();
        self.flushing.then(|| Flush {
            opened: view.opened.clone(),
            below: view.below.clone(),
            barrier: self.barrier.clone(),
            is_urgent,
            started: now,
        })
    }

    /// Postpones a checkpoint while the disk is completely full, because a failed write would stop
    /// the store. The callers that wait for it get an error. Returns whether it is postponed.
    fn postpones_for_space(&mut self, now: Instant) -> bool {
        let has_changes = self.stored < self.visible;
        let Some(space) = self.space.as_mut().filter(|_| has_changes) else {
            return false;
        };
        space.refresh(now);
        let Some(free) = space.exhausted() else {
            return false;
        };
        self.refuse_syncing(|| error::full(free));
        self.flush_at = Some(now + RETRY_DELAY);
        true
    }

    /// Records the result of a checkpoint. An I/O error closes the queue. Returns the layers that
    /// are no longer needed, which take a while to free.
    pub(crate) fn end_flush(&mut self, flushed: Flushed) -> Option<Arc<FrozenLayers>> {
        self.flushing = false;
        let replaced = match flushed.base {
            Ok(base) => {
                let below = Arc::new(FrozenLayers::from(base));
                let replaced = std::mem::replace(&mut self.view_mut().below, below);
                self.note_for_copy(replaced.memtable());
                self.reserved = self.reserved.max(flushed.facts.reserved);
                self.checkpointed(flushed.facts, flushed.started);
                Some(replaced)
            }
            Err(failure) => {
                self.flush_failed(&failure);
                None
            }
        };
        self.schedule();
        replaced
    }

    /// Handles a failed flush. Callers that wait for a later flush also get the error, because
    /// their flush includes the changes that just failed.
    pub(super) fn flush_failed(&mut self, failure: &Failure) {
        self.refuse_syncing(|| failure.answer());
        if failure.may_be_tried_again() {
            self.flush_at = Some(Instant::now() + RETRY_DELAY);
        } else {
            self.stop(&failure.answer());
        }
    }

    /// Returns the facts for a checkpoint of everything up to `newest`.
    pub(super) fn facts(&self, newest: Revision, renews_reservation: bool) -> Facts {
        let reserved = match renews_reservation {
            true => Revision(newest.0 + self.relaxed_commits_max),
            false => newest,
        };
        Facts {
            newest,
            reserved: reserved.max(self.reserved),
            wal: self.wal.as_ref().map(Wal::after_checkpoint),
        }
    }

    /// Writes all memtables, and then `changes`, durably to the file. No checkpoint may be in
    /// progress.
    pub(super) fn write(&mut self, changes: &Memtable, facts: Facts) -> Result<(), Failure> {
        let started = Instant::now();
        let fresh = self.recent.take_fresh(facts.newest);
        self.claim_space(changes.bytes());
        let base = self.write_under(changes, fresh.as_ref(), facts)?;
        let mut view = self.view_mut();
        view.active = Memtable::default();
        view.below = Arc::new(FrozenLayers::from(base));
        view.revision = facts.newest;
        drop(view);
        self.visible = facts.newest;
        self.reserved = facts.reserved;
        self.flush_at = None;
        self.checkpointed(facts, started);
        self.schedule();
        self.newest.send_replace(facts.newest);
        Ok(())
    }

    fn checkpointed(&mut self, facts: Facts, started: Instant) {
        self.stored = facts.newest;
        if let (Some(wal), Some(facts)) = (&mut self.wal, facts.wal) {
            wal.checkpointed(facts);
        }
        self.became_durable(facts.newest, started);
        self.claim_space(0);
        if self.stored == self.visible {
            self.unlogged.free_unused();
        }
    }

    fn write_under(
        &self,
        changes: &Memtable,
        fresh: Option<&TxnIds>,
        facts: Facts,
    ) -> Result<FileRows, Failure> {
        let view = self.view();
        let sealed = view.sealed();
        let layers = sealed.map(|sealed| &sealed.changes).into_iter();
        let layers: Vec<_> = layers.chain([&view.active, changes]).collect();
        let ids = sealed.and_then(|sealed| sealed.ids.as_ref());
        let ids: Vec<_> = ids.into_iter().chain(fresh).collect();
        self.note_for_copy(layers.iter().copied());
        let batch = Batch {
            layers: &layers,
            ids: &ids,
            facts,
            // Skip the second flush, because a caller is waiting.
            notes_free_pages: false,
        };
        batch.write(&view.opened)
    }
}
