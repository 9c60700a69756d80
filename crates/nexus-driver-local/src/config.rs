//! The configuration of the local object store.

use std::path::PathBuf;

use nexus_kernel::{Error, Result};

/// The location of a local object store and the settings of its write-ahead log.
/// [`LocalConfig::new`] provides defaults that were chosen by measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalConfig {
    /// The folder of the store. It is created if it does not exist.
    pub root: PathBuf,
    /// Durable blobs up to this size are written to the write-ahead log and share its flushes.
    /// Larger blobs are written once, to their own file.
    pub journal_blob_bytes_max: usize,
    /// Relaxed blobs up to this size are written to the write-ahead log. No caller waits for a
    /// relaxed blob to be flushed, so larger ones are not worth writing twice.
    pub relaxed_journal_blob_bytes_max: usize,
    /// The size to which a segment of the write-ahead log grows. A full segment is queued for a
    /// checkpoint, which writes its blobs to files.
    pub segment_bytes: u64,
    /// How many full segments may wait until the store is idle. Above this number, checkpoints run
    /// while the store is busy, and compete with writers for disk and processor time.
    pub segments_resting_max: usize,
    /// How many full segments may wait for a checkpoint before puts are blocked.
    pub segments_behind_max: usize,
    /// The maximum total size of the puts that are queued for the write-ahead log. Further puts
    /// wait for space.
    pub queue_bytes_max: usize,
    /// The maximum total size of unflushed relaxed blobs. The put that exceeds it performs a flush.
    pub relaxed_bytes_max: u64,
    /// The maximum number of unflushed relaxed blobs.
    pub relaxed_blobs_max: usize,
    /// After this many milliseconds without writes, the whole write-ahead log is checkpointed.
    pub idle_ms: u64,
}

impl LocalConfig {
    /// Creates the default configuration for a store in `root`.
    #[must_use]
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self {
            root: root.into(),
            journal_blob_bytes_max: (1 << 20) + (64 << 10),
            relaxed_journal_blob_bytes_max: 32 << 10,
            segment_bytes: 32 << 20,
            segments_resting_max: 6,
            segments_behind_max: 12,
            queue_bytes_max: 64 << 20,
            relaxed_bytes_max: 256 << 20,
            relaxed_blobs_max: 4096,
            idle_ms: 2000,
        }
    }

    /// # Errors
    ///
    /// Returns `InvalidArgument` if the sizes are inconsistent.
    pub(crate) fn check(&self) -> Result<()> {
        let journaled = self
            .journal_blob_bytes_max
            .max(self.relaxed_journal_blob_bytes_max) as u64;
        if self.segment_bytes < 2 * (journaled + 1024) {
            return Err(Error::invalid(
                "segment_bytes must be more than twice the largest blob size for the \
                 write-ahead log",
            )
            .with("segment_bytes", self.segment_bytes));
        }
        if self.segment_bytes > u64::from(u32::MAX) {
            return Err(Error::invalid("segment_bytes must be less than 4 GiB")
                .with("segment_bytes", self.segment_bytes));
        }
        if self.segments_behind_max < self.segments_resting_max {
            return Err(Error::invalid(
                "segments_behind_max must be at least segments_resting_max",
            )
            .with("segments_behind_max", self.segments_behind_max));
        }
        if (self.queue_bytes_max as u64) < journaled {
            return Err(Error::invalid(
                "queue_bytes_max must be at least the largest blob size for the \
                     write-ahead log",
            )
            .with("queue_bytes_max", self.queue_bytes_max));
        }
        Ok(())
    }
}
