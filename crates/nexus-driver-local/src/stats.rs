//! The counters of the local object store.

use std::sync::atomic::{AtomicU64, Ordering};

/// The store's activity since it was opened, and its current backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalStats {
    /// Bytes appended to the write-ahead log.
    pub journal_bytes: u64,
    /// Records appended to the write-ahead log.
    pub journal_records: u64,
    /// Flushes of the write-ahead log. `journal_records` divided by this is the average number of
    /// changes per flush.
    pub journal_flushes: u64,
    /// Segments that have been checkpointed.
    pub checkpoints: u64,
    /// Sealed segments that are waiting for a checkpoint.
    pub segments_behind: u64,
    /// Relaxed blobs in staged files that have not been flushed.
    pub unflushed_blobs: u64,
    /// The total size of the unflushed blobs.
    pub unflushed_bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) journal_bytes: Counter,
    pub(crate) journal_records: Counter,
    pub(crate) journal_flushes: Counter,
    pub(crate) checkpoints: Counter,
}

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
