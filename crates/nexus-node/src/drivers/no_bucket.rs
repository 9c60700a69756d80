//! Replaces the `bucket` module in a build without bucket support.

use std::sync::Arc;

use nexus_host::SharedZone;
use nexus_kernel::{Metastore, ObjectStore, Result};
use nexus_platform::managed::Opened;

use super::{Contents, StoreOpener};
use crate::config::{Config, StoreUri};

pub(super) enum SharedContents {}

impl SharedContents {
    pub(super) async fn open(&self, _: &str, _: &SharedZone) -> Result<Opened<dyn ObjectStore>> {
        match *self {}
    }

    pub(super) fn metrics(&self) -> Vec<nexus_store_api::Metric> {
        match *self {}
    }

    pub(super) async fn erase(&self, _: &str) -> Result<()> {
        match *self {}
    }
}

pub(super) fn shared_contents(_: &Config) -> Option<SharedContents> {
    None
}

#[allow(dead_code, reason = "only builds with cluster support call this")]
pub(super) fn has_index(_: &StoreOpener<'_>) -> bool {
    false
}

pub(super) async fn contents(from: &StoreOpener<'_>, _: &dyn Metastore) -> Result<Contents> {
    let (objects, driver) = from.objects(&from.config.stores.objects, "").await?;
    Ok((objects, Vec::from_iter(driver)))
}

pub(super) async fn erase(_: &StoreOpener<'_>) -> Result<()> {
    Ok(())
}

pub(crate) async fn connect(
    config: &Config,
    uri: &StoreUri,
    writable: bool,
) -> Result<Option<Arc<dyn ObjectStore>>> {
    super::bare_bucket(config, uri, writable).await
}

pub(crate) async fn check_data_key(_: &Config) -> Result<()> {
    Ok(())
}

pub(crate) async fn remove_old_cache(_: &Config) {}
