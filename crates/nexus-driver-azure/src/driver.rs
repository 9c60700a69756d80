//! [`ObjectStore`] in a container.

use std::fs::File;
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

/// Most names that the service puts on one page.
const PAGE_MAX: usize = 5000;

/// Blobs in a container, or below a prefix of one, which nobody else writes to.
///
/// All that was answered is durable, so both durabilities mean the same. A change that is dropped while
/// its last request is on the way may still be made, whole, but not after a later one of the same key.
pub struct AzureStore {
    container: Arc<Container>,
}

#[nexus_macros::compile_once]
impl AzureStore {
    /// Connects, and tries whether blobs can be stored.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a configuration that can't work, `Unauthenticated` without credentials,
    /// `PermissionDenied` where they are refused, `NotFound` for a missing container, `Unavailable` for a
    /// server that does not answer.
    pub async fn open(config: AzureConfig) -> Result<Self> {
        Self::connect(config, true).await
    }

    /// Connects, and tries only whether blobs can be listed: for credentials that may only read.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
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

    async fn local_file(&self, _: &ObjectKey) -> Result<Option<File>> {
        Ok(None)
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
