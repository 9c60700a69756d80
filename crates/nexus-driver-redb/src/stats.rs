//! [`RedbStats`], the statistics of a redb metastore, and the counters behind them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use nexus_kernel::Revision;

/// Statistics of a store. The counters start when the store is opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RedbStats {
    /// The number of transactions applied.
    pub commits: u64,
    /// The number of transactions that were in conflict or were rejected during evaluation.
    pub rejections: u64,
    /// The number of groups committed, in memory or to the file. Each has one or more transactions.
    pub groups: u64,
    /// The number of flushes that made commits durable, in the write-ahead log or in the file.
    pub syncs: u64,
    /// The number of transactions in the largest group.
    pub group_max: u64,
    /// How long the last flush took, in microseconds.
    pub last_sync_micros: u64,
    /// The number of requests currently queued.
    pub waiting: u64,
    /// The memory used by commits that are not yet written to the file, in bytes.
    pub memtable_bytes: u64,
    /// The size of the database file in bytes, or 0 if the store is not backed by a file.
    pub file_bytes: u64,
}

/// The counters that the committer updates for [`RedbStats`].
#[derive(Default)]
pub(crate) struct Counters {
    commits: AtomicU64,
    rejections: AtomicU64,
    groups: AtomicU64,
    syncs: AtomicU64,
    group_max: AtomicU64,
    last_sync_micros: AtomicU64,
    flushed: AtomicU64,
}

impl Counters {
    pub(crate) fn evaluated(&self, applied: usize, rejected: usize) {
        self.commits.fetch_add(applied as u64, Relaxed);
        self.rejections.fetch_add(rejected as u64, Relaxed);
        self.groups.fetch_add(u64::from(applied > 0), Relaxed);
        self.group_max.fetch_max(applied as u64, Relaxed);
    }

    pub(crate) fn flushed(&self) -> Revision {
        Revision(self.flushed.load(Relaxed))
    }

    pub(crate) fn synced(&self, revision: Revision, took: Duration) {
        self.flushed.store(revision.0, Relaxed);
        self.syncs.fetch_add(1, Relaxed);
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.last_sync_micros.store(micros, Relaxed);
    }

    pub(crate) fn read(&self, waiting: usize, memtable_bytes: usize, file_bytes: u64) -> RedbStats {
        RedbStats {
            commits: self.commits.load(Relaxed),
            rejections: self.rejections.load(Relaxed),
            groups: self.groups.load(Relaxed),
            syncs: self.syncs.load(Relaxed),
            group_max: self.group_max.load(Relaxed),
            last_sync_micros: self.last_sync_micros.load(Relaxed),
            waiting: waiting as u64,
            memtable_bytes: memtable_bytes as u64,
            file_bytes,
        }
    }
}
