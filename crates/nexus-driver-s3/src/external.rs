//! The implementation of [`ExternalStore`] for an S3 bucket that other programs also use.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{ByteStream, Error, Kind, Result};
use nexus_service_api::Entropy;
use nexus_store_api::{
    Changed, Condition, ExternalBlob, ExternalCapabilities, ExternalObject, ExternalStore,
    ListRequest, Listing,
};

use crate::bucket::Bucket;
use crate::config::S3Config;
use crate::copy::Copied;
use crate::listing::{PAGE_NAMES_MAX, Page};
use crate::probe::RequiredConditions;
use crate::upload::Written;

/// An S3 bucket, or a prefix in one, that other programs also use.
///
/// Conditional puts and multipart uploads set the metadata field `nexus-put`. If a response is
/// lost, the driver uses this field to recognise the object that it stored.
pub struct S3Bucket {
    pub(crate) bucket: Arc<Bucket>,
}

#[nexus_macros::compile_once]
impl S3Bucket {
    /// Connects to the bucket and checks that objects can be stored.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`S3Store::open`](crate::S3Store::open).
    pub async fn open(config: S3Config, entropy: Arc<dyn Entropy>) -> Result<Self> {
        let bucket = Arc::new(Bucket::connect(config, entropy).await?);
        let bucket = match bucket.probe(RequiredConditions::AbsentAndEtag).await {
            Err(refused) if refused.kind() == Kind::PermissionDenied => {
                bucket.page(Page::default()).await?;
                let error = Error::denied(
                    "the credentials can list the bucket but cannot write to it; attach \
                     it with --read-only, or allow them to put and delete objects",
                );
                return Err(bucket.named(error).because(refused));
            }
            probed => probed?,
        };
        Ok(Self {
            bucket: Arc::new(bucket.opened()),
        })
    }

    /// Connects to the bucket and checks only that it can be listed. Use this with read-only
    /// credentials.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub async fn open_to_read(config: S3Config, entropy: Arc<dyn Entropy>) -> Result<Self> {
        let bucket = Bucket::connect(config, entropy).await?;
        bucket.page(Page::default()).await?;
        Ok(Self {
            bucket: Arc::new(bucket.opened()),
        })
    }

    async fn store(
        &self,
        key: &str,
        body: ByteStream,
        condition: &Condition,
        like: Option<&str>,
    ) -> Result<Changed<ExternalObject>> {
        match self.bucket.put(key, body, condition, like).await? {
            Some(written) => self.made(key, written).await,
            None => Ok(Changed::Refused(self.seen(key).await?)),
        }
    }

    /// Returns the object that a write stored. This takes another request, because only the server
    /// knows the modification time.
    async fn made(&self, key: &str, written: Written) -> Result<Changed<ExternalObject>> {
        let seen = self.seen(key).await.map_err(Error::outcome_unknown)?;
        let Some(seen) = seen else {
            let error = "another writer removed the object just after it was stored; list the \
                 folder to see its contents";
            let error = Error::conflict(error).with("key", key.escape_debug());
            return Err(self.bucket.named(error).outcome_unknown());
        };
        // Another writer may have replaced the object. Its time is then the best available
        // estimate.
        Ok(Changed::Made(ExternalObject {
            size: written.size,
            etag: written.etag,
            ..seen
        }))
    }

    async fn seen(&self, key: &str) -> Result<Option<ExternalObject>> {
        let name = self.bucket.name(key)?;
        Ok(self
            .bucket
            .head_object(&name)
            .await?
            .map(|seen| seen.object))
    }

    fn missing(&self, key: &str) -> Error {
        let error = Error::not_found("no such object; list the folder to see its contents");
        self.bucket.named(error.with("key", key.escape_debug()))
    }
}

#[async_trait]
impl ExternalStore for S3Bucket {
    fn address(&self) -> &str {
        &self.bucket.address
    }

    fn capabilities(&self) -> ExternalCapabilities {
        ExternalCapabilities {
            conditional_put: self.bucket.config.conditional_puts,
            conditional_delete: self.bucket.checks_deletes,
            server_side_copy: true,
            object_bytes_max: self.bucket.config.object_bytes_max(),
        }
    }

    async fn list(&self, ask: &ListRequest) -> Result<Listing> {
        let page = self.bucket.page(Page {
            prefix: &ask.prefix,
            after: None,
            from: ask.page.as_deref(),
            folders: !ask.recursive,
            limit: match ask.limit {
                0 => PAGE_NAMES_MAX,
                limit => limit,
            },
        });
        page.await
    }

    async fn head(&self, key: &str) -> Result<Option<ExternalObject>> {
        self.seen(key).await
    }

    async fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        etag: Option<&str>,
    ) -> Result<ExternalBlob> {
        let open = self.bucket.open(key, range, etag).await?;
        open.ok_or_else(|| self.missing(key))
    }

    async fn put(
        &self,
        key: &str,
        body: ByteStream,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>> {
        self.store(key, body, condition, None).await
    }

    async fn put_like(
        &self,
        key: &str,
        body: ByteStream,
        condition: &Condition,
        like: &str,
    ) -> Result<Changed<ExternalObject>> {
        self.store(key, body, condition, Some(like)).await
    }

    async fn delete(&self, key: &str, condition: &Condition) -> Result<Changed<bool>> {
        self.bucket.remove(key, condition).await
    }

    async fn copy(
        &self,
        from: &str,
        to: &str,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>> {
        match self.bucket.copy(from, to, condition).await? {
            Copied::Made(written) => self.made(to, written).await,
            Copied::Refused => Ok(Changed::Refused(self.seen(to).await?)),
            Copied::Missing => Err(self.missing(from)),
        }
    }
}
