//! Keeps the objects that a node has read from a shared bucket on its disk. An object never changes, so a copy is
//! never stale.
//!
//! A node that is down cannot take part in an erasure. So each copy is encrypted with a key of its own that exists
//! only in memory, and what a crash leaves behind cannot be read. The cipher also detects a damaged copy.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use nexus_service_api::Entropy;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use tokio::task::spawn_blocking;

/// The least that a copy counts for, which bounds the memory for the list of copies.
const WEIGHT_MIN: u64 = 64 << 10;
/// The initial capacity of that list. It is small so that the list has one shard, which any object fits into.
const COPIES_EXPECTED: usize = 32;

/// The settings of the disk cache of a [`SharedBucket`](super::SharedBucket).
pub struct DiskCacheConfig {
    /// The folder of the copies. The caller removes what an earlier process left there.
    pub folder: PathBuf,
    /// The most that the copies may take together.
    pub bytes_max: u64,
    /// Returns false while the disk's space is needed for other data.
    pub has_room: Box<dyn Fn() -> bool + Send + Sync>,
}

/// The token of one opening of a zone, and the name of an object in it.
pub(super) type Name = (String, String);

pub(super) struct DiskCache {
    config: DiskCacheConfig,
    entropy: Arc<dyn Entropy>,
    copies: Cache<Name, Arc<CachedFile>, Sizes>,
}

struct CachedFile {
    path: PathBuf,
    key: [u8; 32],
    size: u64,
}

#[derive(Clone)]
struct Sizes;

impl Weighter<Name, Arc<CachedFile>> for Sizes {
    fn weight(&self, _: &Name, copy: &Arc<CachedFile>) -> u64 {
        copy.size.max(WEIGHT_MIN)
    }
}

impl DiskCache {
    pub(super) fn new(config: DiskCacheConfig, entropy: Arc<dyn Entropy>) -> Self {
        let copies = Cache::with_weighter(COPIES_EXPECTED, config.bytes_max, Sizes);
        Self {
            config,
            entropy,
            copies,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.copies.weight()
    }

    pub(super) fn has(&self, name: &Name) -> bool {
        self.copies.contains_key(name)
    }

    /// Returns `None` if there is no intact copy.
    pub(super) async fn read(&self, name: &Name) -> Option<Bytes> {
        let copy = self.copies.get(name)?;
        let read = spawn_blocking(move || copy.read()).await.ok()?;
        if let Err(error) = &read {
            tracing::warn!(%error, "a copy in the disk cache is unreadable; reading from the bucket");
            self.forget(name);
        }
        read.ok()
    }

    pub(super) async fn keep(self: &Arc<Self>, name: Name, bytes: Bytes) {
        let cache = Arc::clone(self);
        if let Ok(Err(error)) = spawn_blocking(move || cache.write(name, &bytes)).await {
            let folder = self.config.folder.display();
            tracing::warn!(%error, %folder, "cannot write to the disk cache; check `object_cache`");
        }
    }

    pub(super) fn forget(&self, name: &Name) {
        self.copies.remove(name);
    }

    /// Deletes the copies that `is_unwanted` selects. It blocks.
    pub(super) fn forget_all(&self, is_unwanted: impl Fn(&Name) -> bool) {
        // `retain` would delete the files while it holds a lock that readers need.
        let names = self.copies.iter().map(|(name, _)| name);
        for name in Vec::from_iter(names.filter(is_unwanted)) {
            self.forget(&name);
        }
    }

    fn write(&self, name: Name, bytes: &[u8]) -> io::Result<()> {
        let folder = &self.config.folder;
        fs::create_dir_all(folder)?;
        if !(self.config.has_room)() {
            self.forget_all(|_| true);
            return Ok(());
        }
        let path = folder.join(format!("{:032x}", self.entropy.id()));
        let mut copy = CachedFile {
            path,
            key: [0; 32],
            size: bytes.len() as u64,
        };
        self.entropy.fill(&mut copy.key);
        copy.write(bytes)?;
        self.copies.insert(name, Arc::new(copy));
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

    fn read(&self) -> io::Result<Bytes> {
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
