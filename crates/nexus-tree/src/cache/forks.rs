//! What the cache knows about the updates of forks.
//!
//! An update changes all that a fork inherits, which cannot be listed. The keys of a fork's cached
//! entries therefore contain a generation, which advances when an update begins and when it ends.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use nexus_kernel::Revision;
use parking_lot::RwLock;

use crate::forks::{Epoch, PARTS_KEPT};

/// The number of counters. Parts that share one only lose each other's entries.
const COUNTERS: usize = 256;
/// The lower half of a counter is the number of updates in flight.
const STEP: u64 = 1 << 32;

/// Changes when an update begins and when it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Generation(u64);

impl Generation {
    /// Returns whether no update was in flight, so that entries may be cached.
    pub(super) fn is_settled(self) -> bool {
        self.0 & (STEP - 1) == 0
    }

    /// Returns whether an update may have been committed between this generation and a later one.
    pub(crate) fn may_differ_from(self, later: Self) -> bool {
        self != later || !self.is_settled()
    }
}

pub(crate) struct ForkCache {
    counters: Box<[AtomicU64]>,
    /// The counter of all parts together.
    all: AtomicU64,
    epochs: quick_cache::sync::Cache<(u64, Generation), Epoch>,
    /// The parts that forks inherit from, each with the revision of its last change.
    watched: RwLock<HashMap<u64, AtomicU64>>,
}

impl ForkCache {
    pub(super) fn new() -> Self {
        Self {
            counters: (0..COUNTERS).map(|_| AtomicU64::new(0)).collect(),
            all: AtomicU64::new(0),
            epochs: quick_cache::sync::Cache::new(PARTS_KEPT),
            watched: RwLock::default(),
        }
    }

    fn counter(&self, part: u64) -> &AtomicU64 {
        &self.counters[usize::try_from(part % COUNTERS as u64).expect("below COUNTERS")]
    }

    pub(crate) fn generation(&self, part: u64) -> Generation {
        match part {
            0 => Generation(0),
            _ => Generation(self.counter(part).load(Ordering::SeqCst)),
        }
    }

    /// Returns the generation of all forks together.
    pub(crate) fn updates(&self) -> Generation {
        Generation(self.all.load(Ordering::SeqCst))
    }

    pub(super) fn begin_update(&self, part: u64) {
        self.all.fetch_add(STEP + 1, Ordering::SeqCst);
        self.counter(part).fetch_add(STEP + 1, Ordering::SeqCst);
    }

    pub(super) fn end_update(&self, part: u64) {
        self.counter(part).fetch_add(STEP - 1, Ordering::SeqCst);
        self.all.fetch_add(STEP - 1, Ordering::SeqCst);
    }

    pub(crate) fn epoch(&self, fork: u64, generation: Generation) -> Option<Epoch> {
        self.epochs.get(&(fork, generation))
    }

    /// Caches an epoch that was read after `generation`.
    pub(crate) fn fill_epoch(&self, fork: u64, generation: Generation, epoch: Epoch) {
        if generation.is_settled() {
            self.epochs.insert((fork, generation), epoch);
        }
    }

    pub(crate) fn watch(&self, part: u64, now: Revision) {
        let mut watched = self.watched.write();
        watched.entry(part).or_insert(AtomicU64::new(now.0));
    }

    /// Returns the revision of the last change in a part, if it is watched.
    pub(crate) fn last_change(&self, part: u64) -> Option<Revision> {
        let watched = self.watched.read();
        Some(Revision(watched.get(&part)?.load(Ordering::Acquire)))
    }

    pub(crate) fn note_changes(&self, revision: Revision, parts: impl IntoIterator<Item = u64>) {
        let watched = self.watched.read();
        if watched.is_empty() {
            return;
        }
        for changed in parts.into_iter().filter_map(|part| watched.get(&part)) {
            changed.fetch_max(revision.0, Ordering::AcqRel);
        }
    }
}
