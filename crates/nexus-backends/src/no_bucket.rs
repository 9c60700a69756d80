//! Replaces the `bucket` module in a build without bucket support.

use std::sync::Arc;

use nexus_config::{Config, StoreUri};
use nexus_kernel::{Metastore, ObjectStore, Result};
use nexus_store_api::opened::Opened;

use crate::StoreOpener;

pub(crate) async fn contents(
    from: &StoreOpener<'_>,
    _: &dyn Metastore,
) -> Result<Opened<dyn ObjectStore>> {
    from.objects(&from.config.stores.objects)
}

pub(crate) async fn erase(_: &StoreOpener<'_>) -> Result<()> {
    Ok(())
}

pub async fn connect(_: &Config, _: &StoreUri, _: bool) -> Result<Option<Arc<dyn ObjectStore>>> {
    Ok(None)
}

pub async fn prepare(_: &Config) -> Result<()> {
    Ok(())
}
