//! The implementation of [`ObjectStore`] that stores blobs in an S3 bucket.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, ObjectKey, ObjectMeta, ObjectPage, ObjectStore,
    PutOptions, PutOutcome, Result,
};
use nexus_service_api::Entropy;
use nexus_store_api::{Changed, Condition, ExternalObject, check_blob_prefix};

use crate::bucket::Bucket;
use crate::config::S3Config;
use crate::copy::Copied;
use crate::listing::Page;
use crate::probe::RequiredConditions;

/// An object store in an S3 bucket, or below a prefix in one. No other program may write there.
///
/// A put is durable once S3 has acknowledged it, so both durability levels behave alike. A write
/// that is cancelled while its last request is in flight may still be applied. It is then applied
/// completely, and never after a later write to the same key.
pub struct S3Store {
    pub(crate) bucket: Arc<Bucket>,
}

#[nexus_macros::compile_once]
impl S3Store {
    /// Connects to the bucket and checks that blobs can be stored.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the configuration is invalid or the bucket is in another
    /// region, `PermissionDenied` if the credentials are rejected, `NotFound` if the bucket does
    /// not exist, `Unsupported` if the server lacks a required S3 feature, and `Unavailable` if the
    /// server does not respond or its clock differs too much from this machine's.
    pub async fn open(config: S3Config, entropy: Arc<dyn Entropy>) -> Result<Self> {
        let bucket = Bucket::connect(config, entropy).await?;
        check_blob_prefix(&bucket.prefix).map_err(|error| bucket.named(error))?;
        let mut bucket = Arc::new(bucket)
            .probe(RequiredConditions::Absent)
            .await?
            .opened();
        bucket.holds_blobs = true;
        Ok(Self {
            bucket: Arc::new(bucket),
        })
    }

    /// Connects to the bucket and checks only that blobs can be listed. Use this with read-only
    /// credentials.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub async fn open_to_read(config: S3Config, entropy: Arc<dyn Entropy>) -> Result<Self> {
        let bucket = Bucket::connect(config, entropy).await?;
        check_blob_prefix(&bucket.prefix).map_err(|error| bucket.named(error))?;
        bucket.page(Page::default()).await?;
        let mut bucket = bucket.opened();
        bucket.holds_blobs = true;
        Ok(Self {
            bucket: Arc::new(bucket),
        })
    }

    fn missing(&self, key: &ObjectKey) -> Error {
        let error = Error::not_found("no such blob; check the key").with("key", key);
        self.bucket.named(error)
    }
}

#[async_trait]
impl ObjectStore for S3Store {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            server_side_copy: true,
            blob_bytes_max: self.bucket.config.object_bytes_max(),
            durable: true,
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let condition = options.mode.into();
        let written = self
            .bucket
            .put(key.as_str(), body, &condition, None)
            .await?;
        Ok(
            written.map_or(PutOutcome::AlreadyExists, |written| PutOutcome::Stored {
                size: written.size,
            }),
        )
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let open = self.bucket.open(key.as_str(), range, None).await?;
        Ok(open.ok_or_else(|| self.missing(key))?.into_blob(key))
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        let name = self.bucket.name(key.as_str())?;
        let seen = self.bucket.head_object(&name).await?;
        let seen = seen.ok_or_else(|| self.missing(key))?;
        Ok(seen.object.meta(key.clone()))
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        match self.bucket.remove(key.as_str(), &Condition::None).await? {
            Changed::Made(there) => Ok(there),
            Changed::Refused(_) => unreachable!("the delete had no condition"),
        }
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let mut objects = Vec::new();
        // Some servers ignore `start-after`. The pages grow with the number of names to skip.
        let (mut from, mut skipped) = (None, 0);
        while objects.len() < limit {
            let page = self.bucket.page(Page {
                prefix,
                after: after.map(ObjectKey::as_str),
                from: from.as_deref(),
                folders: false,
                limit: (limit - objects.len()).max(skipped),
            });
            let page = page.await?;
            for object in page.objects.iter().filter_map(ExternalObject::as_blob) {
                match after {
                    Some(after) if object.key <= *after => skipped += 1,
                    _ => objects.push(object),
                }
            }
            from = page.next;
            if from.is_none() {
                break;
            }
        }
        let more = from.is_some() || objects.len() > limit;
        objects.truncate(limit);
        Ok(ObjectPage { objects, more })
    }

    async fn copy(
        &self,
        from: &ObjectKey,
        to: &ObjectKey,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let condition = options.mode.into();
        let copied = self.bucket.copy(from.as_str(), to.as_str(), &condition);
        match copied.await? {
            Copied::Made(written) => Ok(PutOutcome::Stored { size: written.size }),
            Copied::Refused => Ok(PutOutcome::AlreadyExists),
            Copied::Missing => Err(self.missing(from)),
        }
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }
}
