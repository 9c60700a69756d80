//! The configuration of the tiered store.

use std::time::Duration;

use tokio::time::Instant;

/// Larger blobs are not added to the local cache when they are read.
pub(crate) const KEPT_BLOB_BYTES_MAX: u64 = 16 << 20;

/// The store that must have a blob before its put is acknowledged as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acknowledge {
    /// The remote store. No acknowledged blob is lost if this machine is lost.
    #[default]
    Far,
    /// The local cache. Puts are as fast as the local disk, but blobs that have not been uploaded
    /// are lost if this machine is lost.
    Near,
}

/// The settings for the local cache and for uploads to the remote store. [`TieredConfig::default`]
/// provides the default values.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TieredConfig {
    /// The store that must have a blob before its put is acknowledged as durable.
    pub acknowledge: Acknowledge,
    /// The maximum total size of the uploaded blobs that are kept in the local cache.
    pub kept_bytes_max: u64,
    /// The maximum total size of the blobs that are waiting for upload. Above it, puts wait.
    pub waiting_bytes_max: u64,
    /// How long a put waits for the remote store while no upload makes progress. The put then
    /// fails.
    pub patience: Duration,
    /// The target size of a pack. A larger blob gets its own pack.
    pub pack_bytes: u64,
    /// Blobs that no caller is waiting for are uploaded after this long without a put. The delay
    /// keeps uploads from competing with writers for processor and disk time.
    pub linger: Duration,
    /// The longest time that the oldest queued blob waits for a pause in the puts.
    pub linger_max: Duration,
    /// With [`Acknowledge::Near`], uploads also start as soon as this many bytes are queued. With
    /// [`Acknowledge::Far`], they start as soon as the blobs fill a pack, because a caller will
    /// wait for them.
    pub resting_bytes_max: u64,
    /// The maximum number of concurrent uploads.
    pub uploads_max: usize,
    /// The pause before the first retry of a failed upload. It doubles with each retry, up to
    /// thirty times this value.
    pub pause: Duration,
    /// The interval between sweeps, which delete unused packs and repack those that are mostly
    /// unused.
    pub sweep_every: Duration,
    /// Whether to take over a remote store that another node owned. Use this only if that node is
    /// permanently gone.
    pub adopt: bool,
    /// Whether adopted blobs are protected. Protected blobs can be read, but are neither listed nor
    /// deleted, because metadata that this node lacks may refer to them. Starting once with `false`
    /// ends the protection.
    pub keep_adopted: bool,
    /// Whether protected blobs are listed nevertheless, for a store that is copied by listing it.
    pub list_adopted: bool,
    /// Whether the metadata that refers to the stored blobs is missing. If so, all of the blobs
    /// count as adopted.
    pub lacks_metadata: bool,
    /// Whether to read the remote store without owning it, and reject all changes. The store then
    /// needs a local cache and an index that are used for nothing else.
    pub read_only: bool,
    /// A value that distinguishes the index from a copy of it, such as the inode number of its
    /// file. After an unclean shutdown, only an index with the same identity still owns the remote
    /// store.
    pub identity: String,
}

impl TieredConfig {
    /// Returns the number of queued bytes at which an upload starts immediately.
    pub(crate) fn enough_bytes(&self) -> u64 {
        match self.acknowledge {
            Acknowledge::Near => self.resting_bytes_max,
            Acknowledge::Far => self.pack_bytes,
        }
    }

    /// Returns the deadline for uploading the queue, given the times of its first and last arrival.
    pub(crate) fn due(&self, (first, last): (Instant, Instant)) -> Instant {
        (last + self.linger).min(first + self.linger_max)
    }
}

impl Default for TieredConfig {
    fn default() -> Self {
        Self {
            acknowledge: Acknowledge::default(),
            kept_bytes_max: 10 << 30,
            waiting_bytes_max: 4 << 30,
            patience: Duration::from_secs(60),
            pack_bytes: 16 << 20,
            linger: Duration::from_millis(500),
            linger_max: Duration::from_secs(5),
            resting_bytes_max: 256 << 20,
            uploads_max: 4,
            pause: Duration::from_millis(500),
            sweep_every: Duration::from_secs(60),
            adopt: false,
            keep_adopted: true,
            list_adopted: false,
            lacks_metadata: false,
            read_only: false,
            identity: String::new(),
        }
    }
}
