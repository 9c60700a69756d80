//! The implementation of [`ObjectStore`] that stores blobs in a Google Cloud Storage bucket.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutOptions,
    PutOutcome, Result,
};
use nexus_store_api::{check_blob_prefix, list_blobs};

use crate::GcsConfig;
use crate::bucket::{Bucket, Page};
use crate::external::expected;

/// The maximum number of names that the server returns in one page.
const PAGE_MAX: usize = 1000;

/// The maximum size of an object: <https://cloud.google.com/storage/quotas#objects>.
pub(crate) const OBJECT_BYTES_MAX: u64 = 5 << 40;

/// An object store in a Google Cloud Storage bucket, or below a prefix in one. No other program may
/// write there.
///
/// Every acknowledged write is durable, so both durability levels behave alike. A write that is
/// cancelled while its last request is in flight may still be applied. It is then applied
/// completely, and never after a later write to the same key.
pub struct GcsStore {
    bucket: Arc<Bucket>,
}

#[nexus_macros::compile_once]
impl GcsStore {
    /// Connects to the bucket and checks that blobs can be stored.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the configuration is invalid, `Unauthenticated` if there are no
    /// credentials, `PermissionDenied` if the credentials are rejected, `NotFound` if the bucket
    /// does not exist, and `Unavailable` if the server does not respond.
    pub async fn open(config: GcsConfig) -> Result<Self> {
        Self::connect(config, true).await
    }

    /// Connects to the bucket and checks only that blobs can be listed. Use this with read-only
    /// credentials.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub async fn open_to_read(config: GcsConfig) -> Result<Self> {
        Self::connect(config, false).await
    }

    async fn connect(config: GcsConfig, writable: bool) -> Result<Self> {
        let bucket = Bucket::connect(&config).await?;
        check_blob_prefix(&bucket.prefix).map_err(|error| error.with("store", &bucket.address))?;
        let bucket = bucket.opened(&config, writable).await?;
        Ok(Self { bucket })
    }

    fn name(&self, key: &ObjectKey) -> String {
        format!("{}{key}", self.bucket.prefix)
    }
}

#[async_trait]
impl ObjectStore for GcsStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            server_side_copy: true,
            blob_bytes_max: OBJECT_BYTES_MAX,
            durable: true,
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let name = self.name(key);
        let generation = expected(&options.mode.into());
        let stored = self.bucket.put(&name, body, generation).await?;
        Ok(self.bucket.changed(stored).into())
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let opened = self.bucket.open(&self.name(key), range, None).await?;
        Ok(opened.into_blob(key))
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        let found = self.bucket.find(&self.name(key)).await?;
        Ok(self.bucket.external(found).meta(key.clone()))
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let removed = self.bucket.remove(self.name(key), None).await?;
        Ok(removed.is_ok())
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let page = |next: Option<String>, names: usize| {
            self.bucket.listing(Page {
                prefix: format!("{}{prefix}", self.bucket.prefix),
                from: after.map(|after| self.name(after)).unwrap_or_default(),
                token: next.unwrap_or_default(),
                size: names.min(PAGE_MAX),
                by_folder: false,
            })
        };
        list_blobs(after, limit, page).await
    }

    async fn copy(
        &self,
        from: &ObjectKey,
        to: &ObjectKey,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let (from, to) = (self.name(from), self.name(to));
        let generation = expected(&options.mode.into());
        let copied = self.bucket.copy(from, to, generation).await?;
        Ok(self.bucket.changed(copied).into())
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }
}
