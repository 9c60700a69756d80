//! The configuration of a zone: content layout, cache sizes, background intervals and limits.

use std::sync::Arc;
use std::time::Duration;

use nexus_service_api::{Clock, SystemClock};

use crate::content::{ChunkSizes, ContentConfig};
use crate::etag::HashAlgorithm;
use crate::tree::TreeConfig;

/// The configuration with which a zone is opened.
#[derive(Clone)]
pub struct ZoneConfig {
    /// The clock that timestamps changes.
    pub clock: Arc<dyn Clock>,
    /// The hash algorithm that identifies contents. It takes effect only when the zone is created.
    pub hash: HashAlgorithm,
    /// Contents of up to this many bytes are stored in the inode itself.
    pub inline_bytes_max: usize,
    /// The sizes of the chunks that larger contents are split into.
    pub chunks: ChunkSizes,
    /// The size of the cache of inodes and directory entries, in bytes.
    pub metadata_cache_bytes: u64,
    /// The size of the cache of file contents, in bytes.
    pub content_cache_bytes: u64,
    /// The memory for unflushed writes to open files, in bytes. When it is full, the file with the
    /// most unflushed data is written back early.
    pub draft_bytes_max: usize,
    /// Unflushed writes to a file that stays open automatically become a version after this time.
    pub draft_age_max: Duration,
    /// The interval between two background passes of retention.
    pub retention_every: Duration,
    /// The pause between two steps of a background pass of retention, unless a
    /// [`Housekeeper`](crate::Housekeeper) paces the zone.
    pub retention_pause: Duration,
    /// The maximum number of open change feeds. One API key may use only a share of them; see
    /// [`FEEDS_SHARE`](crate::FEEDS_SHARE).
    pub feeds_max: usize,
}

impl Default for ZoneConfig {
    fn default() -> Self {
        Self {
            clock: Arc::new(SystemClock),
            hash: HashAlgorithm::Blake3,
            inline_bytes_max: 8 << 10,
            chunks: ChunkSizes::DEFAULT,
            metadata_cache_bytes: 48 << 20,
            content_cache_bytes: 64 << 20,
            draft_bytes_max: 64 << 20,
            draft_age_max: Duration::from_secs(30),
            retention_every: Duration::from_secs(600),
            retention_pause: Duration::from_millis(10),
            feeds_max: 10_000,
        }
    }
}

impl ZoneConfig {
    pub(crate) fn of_tree(&self) -> TreeConfig {
        TreeConfig {
            clock: Arc::clone(&self.clock),
            metadata_cache_bytes: self.metadata_cache_bytes,
            content: ContentConfig {
                hash: self.hash,
                inline_bytes_max: self.inline_bytes_max,
                chunks: self.chunks,
                cache_bytes: self.content_cache_bytes,
            },
        }
    }
}
