//! The implementation of [`ExternalStore`] for an Azure container that other programs also use.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{ByteStream, Error, Result};
use nexus_store_api::{
    Changed, Condition, ExternalBlob, ExternalCapabilities, ExternalObject, ExternalStore,
    KEY_BYTES_MAX, ListRequest, Listing, check_key, first_in_folder,
};

use crate::AzureConfig;
use crate::container::{Change, Container};
use crate::error::RequestClass;
use crate::listing::Page;
use crate::writing::OBJECT_BYTES_MAX;

/// An Azure container, or a prefix in one, that other programs also use.
///
/// Conditional puts, block uploads and copies set the metadata field `nexus_put`. If a response is
/// lost, the driver uses this field to recognise the object that it stored.
pub struct AzureContainer {
    container: Arc<Container>,
}

#[nexus_macros::compile_once]
impl AzureContainer {
    /// Connects to the container and checks that objects can be stored.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`AzureStore::open`](crate::AzureStore::open).
    pub async fn open(config: AzureConfig) -> Result<Self> {
        let container = Container::open(&config, true).await?;
        Ok(Self { container })
    }

    /// Connects to the container and checks only that it can be listed. Use this with read-only
    /// credentials.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub async fn open_to_read(config: AzureConfig) -> Result<Self> {
        let container = Container::open(&config, false).await?;
        Ok(Self { container })
    }

    /// Returns the object name for a key, after checking it against Azure's rules:
    /// <https://learn.microsoft.com/rest/api/storageservices/naming-and-referencing-containers--blobs--and-metadata>.
    fn name(&self, key: &str) -> Result<String> {
        check_key(key)?;
        let name = format!("{}{key}", self.container.prefix);
        // URLs treat both `/` and `\` as separators, and XML responses cannot carry control
        // characters.
        let changes_on_its_way = name
            .contains(|c: char| c.is_control() || c == '\\' || c == '\u{fffd}')
            || name.trim() != name
            || name
                .split('/')
                .any(|part| part.is_empty() || part.ends_with('.'));
        if name.len() > KEY_BYTES_MAX || changes_on_its_way {
            return Err(Error::invalid(
                "invalid name for Azure Blob Storage; use at most 1,024 bytes including \
                 the prefix, with no control characters, no \\, no empty path components \
                 and no component that ends with a dot",
            )
            .with("store", &self.container.address)
            .with("key", key.escape_debug()));
        }
        Ok(name)
    }
}

impl Container {
    pub(crate) fn changed(&self, change: Change) -> Changed<ExternalObject> {
        Changed::of(change, |object| self.external(object))
    }

    pub(crate) async fn listing(&self, page: Page) -> Result<Listing> {
        let page = self.page(page).await?;
        let objects = page.objects.into_iter().map(|object| self.external(object));
        Ok(Listing::below(
            &self.prefix,
            objects,
            page.folders,
            page.next,
        ))
    }
}

#[async_trait]
impl ExternalStore for AzureContainer {
    fn address(&self) -> &str {
        &self.container.address
    }

    fn capabilities(&self) -> ExternalCapabilities {
        ExternalCapabilities {
            conditional_put: true,
            conditional_delete: true,
            server_side_copy: true,
            object_bytes_max: OBJECT_BYTES_MAX,
        }
    }

    async fn list(&self, ask: &ListRequest) -> Result<Listing> {
        let page = Page {
            prefix: ask.prefix.clone(),
            by_folder: !ask.recursive,
            marker: ask.page.clone(),
            limit: ask.limit,
            ..Page::default()
        };
        self.container.listing(page).await
    }

    async fn head(&self, key: &str) -> Result<Option<ExternalObject>> {
        let found = self.container.head(&self.name(key)?).await;
        let found = found.map_err(|failure| self.container.failed(failure, RequestClass::Read))?;
        Ok(found.map(|object| self.container.external(object)))
    }

    async fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        etag: Option<&str>,
    ) -> Result<ExternalBlob> {
        let name = self.name(key)?;
        self.container.open_object(&name, range, etag).await
    }

    async fn put(
        &self,
        key: &str,
        body: ByteStream,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>> {
        let stored = self
            .container
            .put(&self.name(key)?, body, condition)
            .await?;
        Ok(self.container.changed(stored))
    }

    async fn delete(&self, key: &str, condition: &Condition) -> Result<Changed<bool>> {
        let removed = self
            .container
            .remove(self.name(key)?, condition.clone())
            .await?;
        Ok(match removed {
            Ok(there) => Changed::Made(there),
            Err(there) => Changed::Refused(there.map(|object| self.container.external(object))),
        })
    }

    async fn copy(
        &self,
        from: &str,
        to: &str,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>> {
        let (from, to) = (self.name(from)?, self.name(to)?);
        let copied = self.container.copy(&from, &to, condition).await?;
        Ok(self.container.changed(copied))
    }

    async fn has_folder(&self, key: &str) -> Result<bool> {
        if first_in_folder(self, key).await?.is_some() {
            return Ok(true);
        }
        let Ok(name) = self.name(key) else {
            return Ok(false);
        };
        let found = self.container.head(&name).await;
        let found = found.map_err(|failure| self.container.failed(failure, RequestClass::Read))?;
        Ok(found.is_some_and(|object| object.is_folder()))
    }

    async fn mark_folder(&self, key: &str) -> Result<()> {
        self.container.mark_folder(&self.name(key)?).await
    }
}
