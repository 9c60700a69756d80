//! [`RedbConfig`], the settings of a redb metastore.

use std::path::PathBuf;
use std::time::Duration;

/// The location of the database file, and the store's limits on memory, disk space and flush delay.
#[derive(Clone, Debug)]
pub struct RedbConfig {
    /// The database file. Its folder must exist.
    pub path: PathBuf,
    /// The maximum size of the page cache, in bytes.
    pub cache_bytes: usize,
    /// The maximum number of transactions in one group commit.
    pub group_txns_max: usize,
    /// The maximum total size of the transactions in one group commit. A larger transaction is
    /// committed alone.
    pub group_bytes_max: usize,
    /// The maximum total size of the queued transactions. When the queue is full, callers wait.
    pub queue_bytes_max: usize,
    /// The disk space to keep free, so that the disk does not fill up in the middle of a commit.
    /// Below it, the store accepts only transactions that delete something or that fit in space
    /// already freed within the file.
    pub free_bytes_min: u64,
    /// The maximum bytes of commits that are buffered in memory before they are written to the
    /// file. The same amount may be buffered again while they are being written. It is also the size
    /// of the write-ahead log, up to 64 MiB.
    pub memtable_bytes_max: usize,
    /// The maximum time before a relaxed commit is flushed.
    pub relaxed_delay_max: Duration,
    /// The maximum number of commits between two flushes. The first start after a crash skips this
    /// many revisions, so that no revision that a reader has seen is reused.
    pub relaxed_commits_max: u64,
}

impl RedbConfig {
    /// Returns the configuration of a store at `path` with the default limits.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            cache_bytes: 64 << 20,
            group_txns_max: 1024,
            group_bytes_max: 16 << 20,
            queue_bytes_max: 128 << 20,
            free_bytes_min: 64 << 20,
            memtable_bytes_max: 8 << 20,
            relaxed_delay_max: Duration::from_secs(1),
            relaxed_commits_max: 1 << 16,
        }
    }

    /// Returns the folder that contains the file.
    pub(crate) fn folder(&self) -> PathBuf {
        match self.path.parent() {
            Some(folder) if !folder.as_os_str().is_empty() => folder.into(),
            _ => ".".into(),
        }
    }
}
