//! Keeps the blobs that a node has read from any object store on its disk.
//!
//! A node that is down cannot take part in an erasure. So each copy is encrypted with a key of its own that exists
//! only in memory, and what a crash leaves behind cannot be read. The cipher also detects a damaged copy.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use nexus_kernel::{ObjectKey, ObjectMeta};
use nexus_service_api::Entropy;
use nexus_store_api::{Managed, Metric, metrics};
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use tokio::sync::Semaphore;

mod layer;
#[cfg(test)]
mod tests;

/// How many copies may be written in the background. A disk that falls behind gets no more.
const WRITERS_MAX: usize = 32;
/// The least that a copy counts for, which bounds the memory for the list of copies.
const WEIGHT_MIN: u64 = 64 << 10;
/// The initial capacity of that list. It is small so that the list has one shard, which any object fits into.
const COPIES_EXPECTED: usize = 32;

/// The settings of a [`DiskCache`].
pub struct DiskCacheConfig {
    /// The folder of the copies. The caller removes what an earlier process left there.
    pub folder: PathBuf,
    /// The most that the copies may take together.
    pub bytes_max: u64,
    /// Returns false while the disk's space is needed for other data.
    pub has_room: Box<dyn Fn() -> bool + Send + Sync>,
    /// Returns false if a blob is damaged. Its copy is not served, so that its repair takes effect.
    pub is_intact: fn(&ObjectKey, &[u8]) -> bool,
}

/// The id of a layer, and a key in its store.
type Name = (u128, ObjectKey);

/// The disk space that the [layers](Self::over) of one node share.
pub struct DiskCache {
    config: DiskCacheConfig,
    entropy: Arc<dyn Entropy>,
    copies: Cache<Name, Arc<CachedFile>, Sizes>,
    hits: AtomicU64,
    writers: Arc<Semaphore>,
}

struct CachedFile {
    path: PathBuf,
    key: [u8; 32],
    meta: ObjectMeta,
    /// The content, until the file is complete.
    unwritten: Mutex<Option<Bytes>>,
    /// Decided at the first hit, since many copies get none.
    is_intact: OnceLock<bool>,
}

#[derive(Clone)]
struct Sizes;

impl Weighter<Name, Arc<CachedFile>> for Sizes {
    fn weight(&self, _: &Name, copy: &Arc<CachedFile>) -> u64 {
        copy.meta.size.max(WEIGHT_MIN)
    }
}

impl DiskCache {
    /// Creates an empty cache.
    #[must_use]
    pub fn new(config: DiskCacheConfig, entropy: Arc<dyn Entropy>) -> Arc<Self> {
        Arc::new(Self {
            copies: Cache::with_weighter(COPIES_EXPECTED, config.bytes_max, Sizes),
            config,
            entropy,
            writers: Arc::new(Semaphore::new(WRITERS_MAX)),
            hits: AtomicU64::new(0),
        })
    }

    /// Deletes the copies that `is_unwanted` selects. It blocks.
    fn forget_all(&self, is_unwanted: impl Fn(&Name) -> bool) {
        // `retain` would delete the files while it holds a lock that readers need.
        let names = self.copies.iter().map(|(name, _)| name);
        for name in Vec::from_iter(names.filter(is_unwanted)) {
            self.copies.remove(&name);
        }
    }

    /// Adds a copy, and writes its file in the background.
    fn keep(self: &Arc<Self>, name: Name, meta: ObjectMeta, bytes: Bytes) {
        let Ok(turn) = Arc::clone(&self.writers).try_acquire_owned() else {
            return;
        };
        let (file, mut key) = (format!("{:032x}", self.entropy.id()), [0; 32]);
        self.entropy.fill(&mut key);
        let copy = Arc::new(CachedFile {
            path: self.config.folder.join(file),
            key,
            meta,
            unwritten: Mutex::new(Some(bytes.clone())),
            is_intact: OnceLock::new(),
        });
        self.copies.insert(name.clone(), Arc::clone(&copy));
        let cache = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = cache.write(&copy, &bytes) {
                let folder = cache.config.folder.display();
                tracing::warn!(%error, %folder, "cannot write to the disk cache; check `object_cache`");
                cache.copies.remove(&name);
            }
            drop((copy, turn));
        });
    }

    fn write(&self, copy: &CachedFile, bytes: &[u8]) -> io::Result<()> {
        fs::create_dir_all(&self.config.folder)?;
        if !(self.config.has_room)() {
            self.forget_all(|_| true);
            return Ok(());
        }
        copy.write(bytes).map(|()| *copy.unwritten.lock() = None)
    }
}

#[async_trait::async_trait]
impl Managed for DiskCache {
    fn metrics(&self) -> Vec<Metric> {
        metrics! {
            "disk_cache_hits" = Total(self.hits.load(Ordering::Relaxed)), "Blobs that this node read from its disk cache";
            "disk_cache_bytes" = Now(self.copies.weight()), "Bytes in this node's disk cache, where a blob counts for at least 64 KiB";
        }
    }

    async fn close(self: Arc<Self>) -> nexus_kernel::Result<()> {
        Ok(())
    }
}

impl CachedFile {
    /// A key encrypts only one message, so the nonce can be constant.
    fn cipher(&self) -> (LessSafeKey, Nonce) {
        let key = UnboundKey::new(&AES_256_GCM, &self.key).expect("the key has 256 bits");
        (LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12]))
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let (cipher, nonce) = self.cipher();
        let mut sealed = Vec::with_capacity(bytes.len() + AES_256_GCM.tag_len());
        sealed.extend_from_slice(bytes);
        cipher
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed)
            .or(Err(io::ErrorKind::FileTooLarge))?;
        fs::write(&self.path, sealed)
    }

    fn read(&self, check: fn(&ObjectKey, &[u8]) -> bool) -> io::Result<Bytes> {
        let unwritten = self.unwritten.lock().clone();
        let bytes = unwritten.map_or_else(|| self.decrypt(), Ok)?;
        let is_intact = self.is_intact.get_or_init(|| check(&self.meta.key, &bytes));
        let damaged = io::ErrorKind::InvalidData;
        is_intact.then_some(bytes).ok_or(damaged.into())
    }

    fn decrypt(&self) -> io::Result<Bytes> {
        let ((cipher, nonce), mut bytes) = (self.cipher(), fs::read(&self.path)?);
        let opened = cipher.open_in_place(nonce, Aad::empty(), &mut bytes);
        let size = opened.or(Err(io::ErrorKind::InvalidData))?.len();
        bytes.truncate(size);
        Ok(bytes.into())
    }
}

impl Drop for CachedFile {
    fn drop(&mut self) {
        // A file that stays is useless without the key, and goes at the next start.
        _ = fs::remove_file(&self.path);
    }
}
