//! [`ObjectStore`] in a bucket.

use std::fs::File;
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
use crate::probe::Needs;

/// Blobs in a bucket, or below a prefix of one, which nobody else writes to.
///
/// A put is durable when S3 has answered it, so both durabilities mean the same. A change that is dropped
/// while its last request is on the way may still be made, whole, but not after a later one of the same
/// key.
pub struct S3Store {
    pub(crate) bucket: Arc<Bucket>,
}

#[nexus_macros::compile_once]
impl S3Store {
    /// Connects, and tries whether blobs can be stored.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a configuration that can't work and for a bucket in another region,
    /// `PermissionDenied` for credentials that the store does not take, `NotFound` for a missing bucket,
    /// `Unsupported` for a server that lacks what S3 has, `Unavailable` for one that does not answer and for
    /// clocks that differ.
    pub async fn open(config: S3Config, entropy: Arc<dyn Entropy>) -> Result<Self> {
        let bucket = Bucket::connect(config, entropy).await?;
        check_blob_prefix(&bucket.prefix).map_err(|error| bucket.named(error))?;
        let mut bucket = Arc::new(bucket).probe(Needs::Absent).await?.opened();
        bucket.holds_blobs = true;
        Ok(Self {
            bucket: Arc::new(bucket),
        })
    }

    /// Connects, and tries only whether blobs can be listed: for credentials that may only read.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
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
        let seen = self.bucket.look(&name).await?;
        let seen = seen.ok_or_else(|| self.missing(key))?;
        Ok(seen.object.meta(key.clone()))
    }

    async fn local_file(&self, _: &ObjectKey) -> Result<Option<File>> {
        Ok(None)
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        match self.bucket.remove(key.as_str(), &Condition::None).await? {
            Changed::Made(there) => Ok(there),
            Changed::Refused(_) => unreachable!("nothing was asked for"),
        }
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let mut objects = Vec::new();
        let mut from = None;
        while objects.len() < limit {
            let page = self.bucket.page(Page {
                prefix,
                after: after.map(ObjectKey::as_str),
                from: from.as_deref(),
                folders: false,
                limit: limit - objects.len(),
            });
            let page = page.await?;
            objects.extend(page.objects.iter().filter_map(ExternalObject::as_blob));
            from = page.next;
            if from.is_none() {
                break;
            }
        }
        let more = from.is_some();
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
