//! Where the bytes of files lie.
//!
//! A content is named by its hash (its etag). Small ones lie inline in the inode; up to
//! [`WHOLE_BYTES_MAX`] a content is one blob; beyond, it is cut into chunks at places that
//! depend on the content (FastCDC, Xia et al. 2020), so that a change in the middle leaves
//! most chunks shared, and a manifest in the metastore lists them. A blob is durable before
//! the commit that names it is: that of a durable commit when it is sent, that of a relaxed one
//! when the metastore makes it durable (`barrier`). Every read checks the hash of what it read.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use nexus_kernel::{
    Blob, Durability, Error, FlushBarrier, Kind, Metastore, ObjectKey, ObjectStore, PutMode,
    PutOptions, Result,
};
pub use nexus_types::CONTENT_BYTES_MAX;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::etag::{Etag, HashAlgorithm};
use crate::external::External;
use crate::floor::Floor;
use crate::keys;

mod barrier;
mod chunk_reader;
mod chunker;
mod elsewhere;
mod pins;
mod reader;
mod upload;

use barrier::RelaxedPuts;
pub use chunk_reader::ChunkReader;
pub use chunker::Chunk;
pub use chunker::ChunkSizes;
pub use pins::Pinned;
pub use reader::collect;
pub use upload::{Placement, Stored, Upload};

/// A content up to this many bytes is one blob.
pub const WHOLE_BYTES_MAX: usize = 1 << 20;
/// Key prefix of all blobs in the object store.
pub const BLOB_PREFIX: &str = "b/";

#[derive(Clone)]
struct ByBytes;

impl Weighter<Etag, Bytes> for ByBytes {
    fn weight(&self, _: &Etag, bytes: &Bytes) -> u64 {
        bytes.len() as u64 + 64
    }
}

/// How contents are kept.
pub struct ContentConfig {
    /// The hash that names them.
    pub hash: HashAlgorithm,
    /// Those up to this many bytes lie in the inode itself.
    pub inline_bytes_max: usize,
    /// Where larger ones are cut.
    pub chunks: ChunkSizes,
    /// Memory for them, in bytes.
    pub cache_bytes: u64,
}

pub struct ContentStore {
    pub objects: Arc<dyn ObjectStore>,
    /// Blobs that were found missing or damaged: whoever writes the same bytes replaces them.
    damaged: Mutex<HashSet<Etag>>,
    relaxed: Arc<RelaxedPuts>,
    metastore: Arc<dyn Metastore>,
    cache: Cache<Etag, Bytes, ByBytes>,
    pub pins: pins::Pins,
    /// Where history begins.
    floor: Floor,
    algorithm: HashAlgorithm,
    inline_bytes_max: usize,
    pub sizes: ChunkSizes,
    /// Who reads what only another store has.
    pub external: OnceLock<Arc<dyn External>>,
}

#[nexus_macros::declare_send]
impl ContentStore {
    pub fn new(
        metastore: Arc<dyn Metastore>,
        objects: Arc<dyn ObjectStore>,
        config: &ContentConfig,
        floor: Floor,
    ) -> Self {
        let bytes = config.cache_bytes;
        let entries = usize::try_from(bytes >> 14).unwrap_or(usize::MAX).max(64);
        Self {
            relaxed: Arc::new(RelaxedPuts::new(Arc::clone(&objects))),
            objects,
            damaged: Mutex::default(),
            metastore,
            cache: Cache::with_weighter(entries, bytes, ByBytes),
            pins: pins::Pins::default(),
            floor,
            algorithm: config.hash,
            inline_bytes_max: config.inline_bytes_max,
            sizes: config.chunks,
            external: OnceLock::new(),
        }
    }

    /// What commits have to wait for before they become durable.
    pub fn barrier(&self) -> Arc<dyn FlushBarrier> {
        Arc::clone(&self.relaxed) as Arc<dyn FlushBarrier>
    }

    pub fn algorithm(&self) -> HashAlgorithm {
        self.algorithm
    }

    /// Makes everything stored so far durable.
    pub async fn sync(&self) -> Result<()> {
        self.relaxed.flush().await
    }

    /// A whole blob, from memory or the object store, its hash checked. Those who want the
    /// same one at the same time wait for one of them to read it.
    pub async fn blob(&self, etag: &Etag) -> Result<Bytes> {
        self.cache
            .get_or_insert_async(etag, self.read_blob(etag))
            .await
    }

    /// A whole blob from the object store, its hash checked.
    pub async fn read_blob(&self, etag: &Etag) -> Result<Bytes> {
        let opened = self.objects.get(&blob_key(etag), None).await;
        match self.checked(etag, opened).await {
            Err(damage) if damage.kind() == Kind::Corrupt => {
                Box::pin(self.recover(etag, damage)).await
            }
            read => read,
        }
    }

    async fn recover(&self, etag: &Etag, damage: Error) -> Result<Bytes> {
        const REMEMBERED_MAX: usize = 1_000_000;
        {
            let mut damaged = self.damaged.lock();
            if damaged.len() < REMEMBERED_MAX {
                damaged.insert(*etag);
            }
        }
        let other = self.objects.get_uncached(&blob_key(etag)).await.transpose();
        let bytes = self.checked(etag, other.ok_or(damage)?).await?;
        if let Err(error) = self.mend(etag, bytes.clone(), Durability::Relaxed).await {
            tracing::warn!(%error, %etag, "the damaged copy stays for now");
        }
        Ok(bytes)
    }

    /// As [`read_blob`](Self::read_blob); also checks what is behind a cache.
    pub async fn verify_blob(&self, etag: &Etag) -> Result<Bytes> {
        let behind = match self.objects.get_uncached(&blob_key(etag)).await.transpose() {
            Some(opened) => self.checked(etag, opened).await.map(drop),
            None => Ok(()),
        };
        let bytes = self.read_blob(etag).await?;
        match behind {
            Err(damage) if damage.kind() == Kind::Corrupt => {
                self.mend(etag, bytes.clone(), Durability::Sync).await?;
            }
            behind => behind?,
        }
        Ok(bytes)
    }

    async fn mend(&self, etag: &Etag, whole: Bytes, durability: Durability) -> Result<()> {
        tracing::warn!(%etag, "one copy of a content was missing or damaged, and is made anew from the other");
        self.damaged.lock().insert(*etag);
        self.put_blob(etag, whole, durability).await
    }

    async fn checked(&self, etag: &Etag, opened: Result<Blob>) -> Result<Bytes> {
        let lost = |why: &'static str| Error::corrupt(why).with("etag", etag);
        let blob = match opened {
            Err(error) if error.kind() == Kind::NotFound => {
                self.floor
                    .check_in_use(&*self.metastore, &keys::references(etag))
                    .await?;
                let missing = lost("stored content is missing; restore it from a backup");
                return Err(missing.because(error));
            }
            opened => opened?,
        };
        let size = usize::try_from(blob.meta.size).unwrap_or(usize::MAX);
        if size > ChunkSizes::DEFAULT.bytes_max.max(self.sizes.bytes_max) {
            return Err(lost(
                "stored content has the wrong size; restore it from a backup",
            ));
        }
        let bytes = collect(blob.body, size).await?;
        if Etag::of(etag.algorithm, &bytes) == *etag {
            return Ok(bytes);
        }
        Err(lost(
            "stored content is damaged; restore it from a backup or roll the file back",
        ))
    }

    /// Drops a blob from memory.
    pub fn forget(&self, etag: &Etag) {
        self.cache.remove(etag);
    }

    async fn put_blob(&self, etag: &Etag, bytes: Bytes, durability: Durability) -> Result<()> {
        let body = Box::pin(futures::stream::once(async move { Ok(bytes) }));
        let mends = self.damaged.lock().contains(etag);
        let options = PutOptions {
            mode: if mends {
                PutMode::Overwrite
            } else {
                PutMode::IfAbsent
            },
            durability,
        };
        self.objects.put(&blob_key(etag), body, options).await?;
        if mends {
            self.damaged.lock().remove(etag);
        }
        if durability == Durability::Relaxed {
            self.relaxed.note();
        }
        Ok(())
    }
}

/// Where a blob lies: spread over 256 folders by the first byte of its hash.
pub fn blob_key(etag: &Etag) -> ObjectKey {
    ObjectKey::new(format!("{BLOB_PREFIX}{:02x}/{etag}", etag.hash[0]))
        .expect("an etag is a legal key")
}

/// False if the key is that of a content, and these bytes are not it.
#[must_use]
pub fn is_intact_blob(key: &ObjectKey, bytes: &[u8]) -> bool {
    let etag = parse_blob_key(key).filter(|etag| blob_key(etag) == *key);
    etag.is_none_or(|etag| Etag::of(etag.algorithm, bytes) == etag)
}

/// The etag in a blob's key.
pub fn parse_blob_key(key: &ObjectKey) -> Option<Etag> {
    key.as_str().rsplit('/').next()?.parse().ok()
}
