//! Stores that may be mounted in their own layout.

use std::pin::Pin;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Error, Kind, Result};
use nexus_store_api::{ExternalStore, OpenExternal};

use super::MOUNTABLE;
use crate::config::StoreUri;

/// What opens one kind of store.
pub(super) struct Opener {
    pub(super) scheme: &'static str,
    pub(super) check: fn(&StoreUri) -> Result<()>,
    /// To be written to, if the flag says so.
    pub(super) open: fn(StoreUri, bool) -> Opening,
}

pub(super) type Opening = Pin<Box<dyn Future<Output = Result<Arc<dyn ExternalStore>>> + Send>>;

/// Opens those whose address begins with one of these.
pub(crate) struct Mounts {
    pub(crate) allowed: Vec<String>,
}

impl Mounts {
    fn find(&self, address: &str) -> Result<(StoreUri, &'static Opener)> {
        let uri: StoreUri = address.parse().map_err(|why: &str| Error::invalid(why))?;
        if !self.allowed.iter().any(|begin| address.starts_with(begin)) {
            return Err(Error::new(
                Kind::PermissionDenied,
                "the setting `mountable` of this node does not allow that store; check how the address begins",
            )
            .with("mountable", self.allowed.join(" "))
            .with("store", &uri));
        }
        let opener = MOUNTABLE
            .iter()
            .find(|opener| opener.scheme == uri.scheme());
        let opener = opener.ok_or_else(|| {
            let schemes: Vec<_> = MOUNTABLE.iter().map(|opener| opener.scheme).collect();
            Error::unsupported(
                "this build mounts no such stores; build the node with --features driver-s3, \
                 driver-gcs or driver-azure",
            )
            .with("store", &uri)
            .with("available", schemes.join(", "))
        })?;
        (opener.check)(&uri)?;
        Ok((uri, opener))
    }
}

#[async_trait]
impl OpenExternal for Mounts {
    fn check(&self, address: &str) -> Result<()> {
        self.find(address).map(drop)
    }

    async fn open(&self, address: &str, writable: bool) -> Result<Arc<dyn ExternalStore>> {
        let (uri, opener) = self.find(address)?;
        (opener.open)(uri, writable).await
    }
}
