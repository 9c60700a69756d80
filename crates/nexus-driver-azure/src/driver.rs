//! The implementation of [`ObjectStore`] that stores blobs in an Azure container.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutOptions,
    PutOutcome, Result,
};
use nexus_store_api::{Condition, check_blob_prefix, list_blobs};

use crate::AzureConfig;
use crate::container::Container;
use crate::listing::Page;
use crate::writing::OBJECT_BYTES_MAX;

/// The maximum number of names that the service returns in one page.
const PAGE_MAX: usize = 5000;

/// An object store in an Azure container, or below a prefix in one. No other program may write
/// there.
///
/// Every acknowledged write is durable, so both durability levels behave alike. A write that is
/// cancelled while its last request is in flight may still be applied. It is then applied
/// completely, and never after a later write to the same key.
pub struct AzureStore {
    container: Arc<Container>,
}

#[nexus_macros::compile_once]
impl AzureStore {
    /// Connects to the container and checks that blobs can be stored.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the configuration is invalid, `Unauthenticated` if there are no
    /// credentials, `PermissionDenied` if the credentials are rejected, `NotFound` if the container
    /// does not exist, and `Unavailable` if the server does not respond.
    pub async fn open(config: AzureConfig) -> Result<Self> {
        Self::connect(config, true).await
    }

    /// Connects to the container and checks only that blobs can be listed. Use this with read-only
    /// credentials.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub async fn open_to_read(config: AzureConfig) -> Result<Self> {
        Self::connect(config, false).await
    }

    async fn connect(config: AzureConfig, writable: bool) -> Result<Self> {
        let container = Container::open(&config, writable).await?;
        check_blob_prefix(&container.prefix)
            .map_err(|error| error.with("store", &container.address))?;
        Ok(Self { container })
    }

    fn name(&self, key: &ObjectKey) -> String {
        format!("{}{key}", self.container.prefix)
    }
}

#[async_trait]
impl ObjectStore for AzureStore {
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
        let condition = options.mode.into();
        let stored = self.container.put(&name, body, &condition).await?;
        Ok(self.container.changed(stored).into())
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let name = self.name(key);
        let opened = self.container.open_object(&name, range, None).await?;
        Ok(opened.into_blob(key))
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        let found = self.container.find(&self.name(key)).await?;
        Ok(self.container.external(found).meta(key.clone()))
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let removed = self.container.remove(self.name(key), Condition::None);
        Ok(removed.await?.unwrap_or(false))
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let page = |next: Option<String>, names: usize| {
            self.container.listing(Page {
                prefix: prefix.to_owned(),
                from: after.map(|after| self.name(after)),
                marker: next,
                limit: names.min(PAGE_MAX),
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
        let condition = options.mode.into();
        let copied = self.container.copy(&from, &to, &condition).await?;
        Ok(self.container.changed(copied).into())
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }
}
