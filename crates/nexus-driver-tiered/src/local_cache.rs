//! The local cache: the names under which it stores contents, and the eviction of uploaded blobs
//! that were not read recently.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use nexus_kernel::{FlushBarrier, ObjectKey, ObjectMeta, ObjectStore, Result};
use quick_cache::sync::Cache;
use quick_cache::{DefaultHashBuilder, Lifecycle, Weighter};

use crate::backlog::Stored;

/// The overhead that is charged for each blob, in addition to its size.
const BLOB_BYTES: u64 = 512;
/// The initial capacity of the cache's table, which grows as needed.
const BLOBS_EXPECTED: usize = 10_000;

pub(crate) struct LocalCache(Cache<ObjectKey, Stored, Sizes, DefaultHashBuilder, Evicted>);

#[derive(Clone)]
struct Sizes;

impl Weighter<ObjectKey, Stored> for Sizes {
    fn weight(&self, _: &ObjectKey, stored: &Stored) -> u64 {
        stored.size + BLOB_BYTES
    }
}

/// Collects the entries that an insertion evicts.
#[derive(Clone)]
struct Evicted;

impl Lifecycle<ObjectKey, Stored> for Evicted {
    type RequestState = Vec<(ObjectKey, Stored)>;

    fn begin_request(&self) -> Self::RequestState {
        Vec::new()
    }

    fn on_evict(&self, evicted: &mut Self::RequestState, key: ObjectKey, stored: Stored) {
        evicted.push((key, stored));
    }
}

impl LocalCache {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self(Cache::with(
            BLOBS_EXPECTED,
            bytes_max,
            Sizes,
            DefaultHashBuilder::default(),
            Evicted,
        ))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.weight()
    }

    pub(crate) fn find(&self, key: &ObjectKey) -> Option<Stored> {
        self.0.get(key)
    }

    /// Records a cached blob, and returns the entries that were evicted to make room.
    pub(crate) fn keep(&self, key: ObjectKey, stored: Stored) -> Vec<(ObjectKey, Stored)> {
        self.0.insert_with_lifecycle(key, stored)
    }

    pub(crate) fn forget(&self, key: &ObjectKey) -> Option<Stored> {
        self.0.remove(key).map(|(_, stored)| stored)
    }
}

/// A barrier that makes earlier removals from the local cache durable before the index is flushed.
/// Otherwise a crash could restore an obsolete content after the index has dropped the newer
/// content that superseded it.
pub(crate) struct RemovalBarrier {
    near: Arc<dyn ObjectStore>,
    waiting: AtomicBool,
}

impl RemovalBarrier {
    pub(crate) fn new(near: Arc<dyn ObjectStore>) -> Self {
        Self {
            near,
            waiting: AtomicBool::new(false),
        }
    }

    /// Records that a blob was removed from the local cache.
    pub(crate) fn note(&self) {
        self.waiting.store(true, Ordering::Release);
    }
}

#[async_trait]
impl FlushBarrier for RemovalBarrier {
    fn is_clean(&self) -> bool {
        !self.waiting.load(Ordering::Acquire)
    }

    async fn flush(&self) -> Result<()> {
        self.waiting.store(false, Ordering::Release);
        let flushed = self.near.sync().await;
        if flushed.is_err() {
            self.note();
        }
        flushed
    }
}

impl Stored {
    /// Returns the name of this content in the local cache. If the key is too long to append the
    /// number, the name omits the key, and only this process knows which key it belongs to.
    pub(crate) fn name(&self, key: &ObjectKey) -> ObjectKey {
        let named = ObjectKey::new(format!("{key}.{:x}", self.number));
        named.unwrap_or_else(|_| unnamed(self.number))
    }

    pub(crate) fn meta(&self, key: &ObjectKey) -> ObjectMeta {
        ObjectMeta {
            key: key.clone(),
            size: self.size,
            modified: self.modified,
        }
    }
}

/// Returns a name without a key. A content with such a name is not recovered after a restart.
pub(crate) fn unnamed(number: u64) -> ObjectKey {
    ObjectKey::new(format!(".{number:x}")).expect("a number is a legal key")
}

/// Returns whether a key is short enough to be part of its contents' names, for any sequence
/// number.
pub(crate) fn has_name(key: &ObjectKey) -> bool {
    key.as_str().len() + 17 <= ObjectKey::BYTES_MAX
}

/// Parses a name in the local cache into its key and sequence number. The key is `None` if the name
/// omits it.
pub(crate) fn parse_name(name: &ObjectKey) -> Option<(Option<ObjectKey>, u64)> {
    let (key, number) = name.as_str().rsplit_once('.')?;
    let number = u64::from_str_radix(number, 16).ok()?;
    Some((ObjectKey::new(key).ok(), number))
}
