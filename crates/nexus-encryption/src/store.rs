//! Encrypts the objects of a bucket prefix or a folder. `docs/internals/object-stores.md` specifies
//! the format.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutOptions,
    PutOutcome, Result,
};
use nexus_service_api::Entropy;

mod cipher;
mod data_key;

use cipher::{Key, plain_size, random, stored_range};
use data_key::KeyMonitor;
pub use data_key::{ENCRYPTED_ROOT, EncryptionConfig, check_not_encrypted};

/// The only folder whose object names are content hashes. These names are encrypted too.
const HASHED: &str = "backups/data/";

/// An object store that encrypts its blobs, and keeps them in a folder of another store.
///
/// The folder counts towards the length of a key. `backups/data/` can be listed only as a whole,
/// and in the order of its encrypted names.
pub struct EncryptedStore {
    bucket: Arc<dyn ObjectStore>,
    folder: String,
    key: Key,
    entropy: Arc<dyn Entropy>,
    /// Present if this store may write to the whole prefix.
    monitor: Option<Arc<KeyMonitor>>,
}

#[nexus_macros::compile_once]
impl EncryptedStore {
    /// Opens the objects below `folder`, which is empty or ends with a slash. All folders of
    /// `bucket` share one data key.
    ///
    /// # Errors
    ///
    /// `Conflict` if `bucket` holds plain data or its data key cannot be decrypted, and
    /// `Unsupported` if it has a newer format. Neither changes the bucket.
    pub async fn open(
        bucket: Arc<dyn ObjectStore>,
        folder: &str,
        config: EncryptionConfig,
    ) -> Result<Self> {
        let key = data_key::open(&*bucket, &config).await?;
        let entropy = Arc::clone(&config.entropy);
        let is_monitored = config.may_write && folder.is_empty();
        Ok(Self {
            monitor: is_monitored.then(|| KeyMonitor::start(Arc::clone(&bucket), key, config)),
            bucket,
            folder: data_key::folder_of(&key) + folder,
            key,
            entropy,
        })
    }

    fn stored_name(&self, key: &ObjectKey) -> Result<ObjectKey> {
        ObjectKey::new(match key.as_str().strip_prefix(HASHED) {
            Some(hash) => format!("{}{HASHED}{}", self.folder, self.key.seal_name(hash)),
            None => format!("{}{key}", self.folder),
        })
    }

    /// Returns `None` for a name that this store did not write.
    fn listed(&self, stored: &ObjectMeta) -> Option<ObjectMeta> {
        let name = stored.key.as_str().strip_prefix(&self.folder)?;
        let name = match name.strip_prefix(HASHED) {
            Some(sealed) => format!("{HASHED}{}", self.key.open_name(sealed)?),
            None => name.to_owned(),
        };
        Some(plain_meta(ObjectKey::new(name).ok()?, stored))
    }
}

fn plain_meta(key: ObjectKey, stored: &ObjectMeta) -> ObjectMeta {
    ObjectMeta {
        key,
        size: plain_size(stored.size),
        modified: stored.modified,
    }
}

#[async_trait]
impl ObjectStore for EncryptedStore {
    fn capabilities(&self) -> Capabilities {
        let bucket = self.bucket.capabilities();
        Capabilities {
            server_side_copy: false,
            blob_bytes_max: plain_size(bucket.blob_bytes_max).saturating_sub(1),
            durable: bucket.durable,
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let name = self.stored_name(key)?;
        let body = self.key.encrypt(&name, random(&*self.entropy), body);
        let mut outcome = self.bucket.put(&name, body, options).await?;
        if let PutOutcome::Stored { size } = &mut outcome {
            *size = plain_size(*size);
        }
        Ok(outcome)
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let (name, segments) = (self.stored_name(key)?, range.as_ref().map(stored_range));
        let stored = self.bucket.get(&name, segments).await?;
        let meta = plain_meta(key.clone(), &stored.meta);
        let range = meta.select(range)?;
        let body = self.key.decrypt(name, range.clone(), stored.body);
        Ok(Blob { meta, range, body })
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        let stored = self.bucket.head(&self.stored_name(key)?).await?;
        Ok(plain_meta(key.clone(), &stored))
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        self.bucket.delete(&self.stored_name(key)?).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let prefix = format!("{}{prefix}", self.folder);
        let mut after = after.map(|key| self.stored_name(key)).transpose()?;
        loop {
            let page = self.bucket.list(&prefix, after.as_ref(), limit).await?;
            let objects = Vec::from_iter(page.objects.iter().filter_map(|it| self.listed(it)));
            let more = page.more;
            match page.objects.last() {
                // The caller could not continue from an empty page.
                Some(last) if more && objects.is_empty() => after = Some(last.key.clone()),
                _ => return Ok(ObjectPage { objects, more }),
            }
        }
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        self.bucket.scrub().await
    }

    async fn sync(&self) -> Result<()> {
        if let Some(monitor) = &self.monitor {
            monitor.check().await?;
        }
        self.bucket.sync().await
    }
}

#[cfg(test)]
mod tests;
