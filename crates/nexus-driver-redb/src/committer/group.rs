//! Group commit: transactions that must be durable, and those queued with them, share one flush.

use std::collections::HashMap;
use std::time::Instant;

use nexus_kernel::{Commit, Durability, Revision, Txn, TxnId};
use redb::StorageError;

use super::{CloseQueueOnPanic, Committer, CommitterThread, Served};
use crate::batch::Failure;
use crate::evaluate::{Evaluated, Verdict, evaluate};
use crate::layers::Layers;
use crate::memtable::Memtable;
use crate::queue::{Request, Waiting};
use crate::wal::Prefix;

/// The result of evaluating a group, before it becomes visible.
struct Group {
    /// The outcome of each transaction, in order.
    verdicts: Vec<Verdict>,
    changes: Memtable,
    ids: HashMap<TxnId, Revision>,
    newest: Revision,
    must_sync: bool,
    /// Whether a relaxed transaction was applied.
    has_relaxed: bool,
    started: Instant,
}

impl Committer {
    /// Commits a group and responds to its requests. An I/O error closes the queue.
    pub(super) fn serve(&mut self, group: Vec<Waiting>, place: CommitterThread) -> Served {
        let _panics = CloseQueueOnPanic(self.queue.clone());
        match self.commit(&group, place) {
            Ok(Some(verdicts)) => {
                self.queue.note_flushed();
                self.answer(group, verdicts);
            }
            Ok(None) => {
                self.queue.put_back(group);
                return Served::Later;
            }
            Err(failure) => {
                if !failure.may_be_tried_again() {
                    self.stop(&failure.answer());
                }
                for waiting in group {
                    waiting.request.refuse(failure.answer());
                }
            }
        }
        Served::Yes
    }

    fn answer(&self, group: Vec<Waiting>, verdicts: Vec<Verdict>) {
        let mut verdicts = verdicts.into_iter();
        for waiting in group {
            match waiting.request {
                Request::Sync(answer) => drop(answer.send(Ok(self.durable))),
                commit => {
                    let verdict = verdicts.next();
                    commit.answer(verdict.expect("each transaction has a verdict"));
                }
            }
        }
    }

    /// Returns the outcome of each transaction, or `None` if the group must be served later.
    fn commit(
        &mut self,
        waiting: &[Waiting],
        place: CommitterThread,
    ) -> Result<Option<Vec<Verdict>>, Failure> {
        // The barrier is checked after the group was taken, so if it is clean, everything that the
        // group refers to is durable.
        if place == CommitterThread::Caller && !self.can_flush_quickly() {
            return Ok(None);
        }
        let before = self.visible;
        let mut group = Group::after(before);
        for waiting in waiting {
            match &waiting.request {
                Request::Sync(_) => group.must_sync = true,
                Request::Commit(txn, _) => self.judge(txn, &mut group).map_err(Failure::before)?,
            }
        }
        let has_changes = group.newest > self.visible;
        let must_flush = has_changes || (group.must_sync && self.durable < self.visible);
        if must_flush && self.make_durable(&mut group, place)? == Served::Later {
            return Ok(None);
        }
        let applied = (group.newest.0 - before.0) as usize;
        self.counters.evaluated(applied, group.rejected());
        Ok(Some(group.verdicts))
    }

    /// Makes a group durable and visible: through the log if it fits there, otherwise by a write to
    /// the file.
    fn make_durable(
        &mut self,
        group: &mut Group,
        place: CommitterThread,
    ) -> Result<Served, Failure> {
        let is_caller = place == CommitterThread::Caller;
        let reserves = group.has_relaxed || self.durable < self.visible;
        let record = self.add_to_unlogged(group);
        if record.is_none() && (self.flushing || (is_caller && !self.is_light())) {
            return Ok(Served::Later);
        }
        if !is_caller && let Err(cause) = self.barrier.flush() {
            if let Some((before, _)) = record {
                self.unlogged.truncate(before);
            }
            return Err(Failure::Barrier(cause));
        }
        for (id, revision) in group.ids.drain() {
            self.recent.remember(id, revision);
        }
        let Some((_, record)) = record else {
            self.create_wal();
            self.write(&group.changes, self.facts(group.newest, reserves))?;
            return Ok(Served::Yes);
        };
        let started = Instant::now();
        let is_logged = self.log(record, reserves)?;
        assert!(is_logged, "the record was made under the same lock");
        self.show(std::mem::take(&mut group.changes), group.newest, started);
        self.became_durable(group.newest, started);
        self.keep_room_in_wal(started);
        Ok(Served::Yes)
    }

    /// Adds a group to the unlogged changes, if the log and the memtable have room for it. Returns
    /// those changes without the group and with it.
    fn add_to_unlogged(&mut self, group: &Group) -> Option<(Prefix, Prefix)> {
        let before = self.loggable()?;
        if self.unlogged.would_be_too_large(&group.changes)
            || !self.makes_room(group.changes.bytes(), group.started)
        {
            return None;
        }
        let ids = group.ids.iter().map(|(id, revision)| (*id, *revision));
        self.unlogged.push(&group.changes, ids, group.newest);
        let record = self.loggable_until(group.newest);
        if record.is_none() {
            self.unlogged.truncate(before);
        }
        Some((before, record?))
    }

    fn judge(&mut self, txn: &Txn, group: &mut Group) -> Result<(), StorageError> {
        let verdict = match self.first_revision(txn, group) {
            Some(first) => Ok(Commit::Applied(first)),
            None => match self.admit(txn, group.started) {
                Err(refused) => Err(refused),
                Ok(()) => self.apply(txn, group)?,
            },
        };
        let applied = matches!(verdict, Ok(Commit::Applied(_)));
        group.must_sync |= applied && txn.durability == Durability::Sync;
        group.verdicts.push(verdict);
        Ok(())
    }

    fn first_revision(&self, txn: &Txn, group: &Group) -> Option<Revision> {
        let id = txn.id?;
        group
            .ids
            .get(&id)
            .copied()
            .or_else(|| self.recent.revision_of(id))
    }

    fn apply(&self, txn: &Txn, group: &mut Group) -> Result<Verdict, StorageError> {
        let revision = group.newest.next();
        let view = self.view();
        let memtables: Vec<_> = [&group.changes]
            .into_iter()
            .chain(view.memtables())
            .collect();
        let before = Layers {
            memtables: &memtables,
            base: &view.below.base,
        };
        match evaluate(txn, revision, before)? {
            Evaluated::Rejected(verdict) => Ok(verdict),
            Evaluated::Applies(changes) => {
                group.changes.absorb(changes);
                group.newest = revision;
                group.has_relaxed |= txn.durability == Durability::Relaxed;
                group.ids.extend(txn.id.map(|id| (id, revision)));
                Ok(Ok(Commit::Applied(revision)))
            }
        }
    }
}

impl Group {
    fn after(newest: Revision) -> Self {
        Self {
            verdicts: Vec::new(),
            changes: Memtable::default(),
            ids: HashMap::new(),
            newest,
            must_sync: false,
            has_relaxed: false,
            started: Instant::now(),
        }
    }

    fn rejected(&self) -> usize {
        let rejected = |verdict: &&Verdict| !matches!(verdict, Ok(Commit::Applied(_)));
        self.verdicts.iter().filter(rejected).count()
    }
}
