//! The queue of deferred changes that the node has not yet applied.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use nexus_fuse_engine::Caller;
use nexus_kernel::Timestamp;
use nexus_types::{DeferredAction, DeferredChange, Ino};
use tokio::time::Instant;

#[cfg(test)]
mod tests;

/// The most changes and the most content in one call.
const BATCH_CHANGES_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 2 << 20;
/// A program waits while the queue holds this many batches, or a change this old. That bounds what
/// a crash of the mount loses, and how long a recall takes.
const BATCHES_MAX: usize = 2;
const AGE_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Outbox {
    queue: VecDeque<Queued>,
    /// The number of changes at the head of the queue that are being sent.
    in_flight: usize,
    bytes: usize,
    /// The sequence number of the newest queued change that affects each inode.
    pending: HashMap<Ino, u64>,
    newest: u64,
    /// The reservation and the sequence number of the last change that the node has applied.
    applied: (u64, u64),
}

struct Queued {
    change: DeferredChange,
    removed_version: Option<u64>,
    by: Caller,
    reservation: u64,
    since: Instant,
}

/// The arguments of one call.
pub(super) struct Batch {
    pub(super) by: Caller,
    pub(super) reservation: u64,
    pub(super) after: u64,
    pub(super) changes: Vec<DeferredChange>,
    /// The versions that the changes expect to remove, by sequence number.
    pub(super) versions: HashMap<u64, u64>,
}

impl Outbox {
    pub(super) fn push(
        &mut self,
        (by, reservation): (&Caller, u64),
        ino: Ino,
        action: DeferredAction,
        removed_version: Option<u64>,
        time: Timestamp,
    ) {
        let action = match action {
            DeferredAction::Fill(content) if self.add_content(ino, &content, time) => return,
            action => action,
        };
        self.newest += 1;
        let change = DeferredChange {
            sequence: self.newest,
            time,
            ino,
            action,
        };
        self.bytes += bytes_of(&change);
        self.pending
            .extend(affected(&change).map(|ino| (ino, change.sequence)));
        self.queue.push_back(Queued {
            change,
            removed_version,
            by: by.clone(),
            reservation,
            since: Instant::now(),
        });
    }

    /// Adds a content to the creation of its file, if that is unsent and the file's only change.
    fn add_content(&mut self, ino: Ino, bytes: &Bytes, time: Timestamp) -> bool {
        let newest = self.pending.get(&ino).copied();
        let mut unsent = self.queue.range_mut(self.in_flight..).rev();
        let found = unsent.find(|queued| Some(queued.change.sequence) == newest);
        let Some(Queued { change, .. }) = found else {
            return false;
        };
        let DeferredAction::Make {
            content, written, ..
        } = &mut change.action
        else {
            return false;
        };
        (*content, *written) = (bytes.clone(), Some(time));
        self.bytes += bytes.len();
        true
    }

    pub(super) fn is_full(&self) -> bool {
        let is_old = |oldest: &Queued| oldest.since.elapsed() >= AGE_MAX;
        self.queue.len() >= BATCHES_MAX * BATCH_CHANGES_MAX
            || self.bytes >= BATCHES_MAX * BATCH_BYTES_MAX
            || self.queue.front().is_some_and(is_old)
    }

    /// Returns the sequence number of the newest change.
    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    /// Returns the sequence number of the newest queued change that affects an inode.
    pub(super) fn pending(&self, ino: Ino) -> Option<u64> {
        self.pending.get(&ino).copied()
    }

    /// Returns the sequence number up to which all changes have left the queue.
    pub(super) fn done(&self) -> u64 {
        let oldest = self.queue.front();
        oldest.map_or(self.newest, |oldest| oldest.change.sequence - 1)
    }

    /// Returns whether the next batch under a reservation would build on earlier changes.
    pub(super) fn relies_on(&self, reservation: u64) -> bool {
        self.applied.0 == reservation
    }

    /// Returns the oldest changes, as far as they can share a call.
    pub(super) fn begin_batch(&mut self) -> Option<Batch> {
        let (first, mut bytes) = (self.queue.front()?, 0);
        let joins = |queued: &&Queued| {
            let has_room = bytes < BATCH_BYTES_MAX;
            bytes += bytes_of(&queued.change);
            has_room && queued.reservation == first.reservation && queued.by == first.by
        };
        let changes = self.queue.iter().take(BATCH_CHANGES_MAX).take_while(joins);
        let changes: Vec<&Queued> = changes.collect();
        let versions = changes
            .iter()
            .filter_map(|it| Some((it.change.sequence, it.removed_version?)));
        let (reservation, applied) = self.applied;
        let batch = Batch {
            by: first.by.clone(),
            reservation: first.reservation,
            after: if reservation == first.reservation {
                applied
            } else {
                0
            },
            changes: changes.iter().map(|queued| queued.change.clone()).collect(),
            versions: versions.collect(),
        };
        self.in_flight = batch.changes.len();
        Some(batch)
    }

    /// Removes the changes in flight that have a sequence number below `end`.
    pub(super) fn applied(&mut self, end: u64) {
        for _ in 0..std::mem::take(&mut self.in_flight) {
            if let Some(done) = self.queue.pop_front_if(|it| it.change.sequence < end) {
                self.applied = (done.reservation, done.change.sequence);
                self.forget(&done.change);
            }
        }
    }

    /// Removes the oldest change, which was refused, and the changes that build on it. A file that
    /// lacks its content, for example, must not replace another. Returns what was removed.
    pub(super) fn discard_oldest(&mut self) -> Vec<DeferredChange> {
        let mut failed: HashSet<Ino> = self
            .queue
            .front()
            .map(|it| it.change.ino)
            .into_iter()
            .collect();
        self.discard(|change| {
            let builds_on_it = affected(change).any(|ino| failed.contains(&ino));
            failed.extend(builds_on_it.then_some(change.ino));
            builds_on_it
        })
    }

    /// Removes the changes that `is_lost` selects, and returns them.
    pub(super) fn discard(
        &mut self,
        mut is_lost: impl FnMut(&DeferredChange) -> bool,
    ) -> Vec<DeferredChange> {
        let queue = std::mem::take(&mut self.queue).into_iter();
        let (lost, kept): (VecDeque<_>, _) = queue.partition(|queued| is_lost(&queued.change));
        (self.queue, self.in_flight) = (kept, 0);
        self.bytes = self.queue.iter().map(|it| bytes_of(&it.change)).sum();
        let changes = self.queue.iter().map(|queued| &queued.change);
        let pending = changes.flat_map(|it| affected(it).map(|ino| (ino, it.sequence)));
        self.pending = pending.collect();
        lost.into_iter().map(|queued| queued.change).collect()
    }

    fn forget(&mut self, change: &DeferredChange) {
        self.bytes -= bytes_of(change);
        for ino in affected(change) {
            if self.pending(ino) == Some(change.sequence) {
                self.pending.remove(&ino);
            }
        }
    }
}

/// Returns the inodes whose attributes or entries a change affects.
pub(super) fn affected(change: &DeferredChange) -> impl Iterator<Item = Ino> + use<> {
    let others = match &change.action {
        DeferredAction::Make { at, .. } | DeferredAction::Remove { at, .. } => {
            [Some(at.0), None, None]
        }
        DeferredAction::Rename { from, to, replaced } => [Some(from.0), Some(to.0), *replaced],
        DeferredAction::Fill(_) | DeferredAction::SetAttributes(_) => [None; 3],
    };
    others.into_iter().flatten().chain([change.ino])
}

fn bytes_of(change: &DeferredChange) -> usize {
    match &change.action {
        DeferredAction::Make { content, .. } | DeferredAction::Fill(content) => content.len(),
        _ => 0,
    }
}
