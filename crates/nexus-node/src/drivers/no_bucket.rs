//! The contents of a zone, in a build without buckets.

use std::sync::Arc;

use nexus_kernel::{Metastore, ObjectStore, Result};
use nexus_store_api::Managed;

use super::Opening;

type Contents = (Arc<dyn ObjectStore>, Vec<Arc<dyn Managed>>);

pub(super) async fn open(from: &Opening<'_>, _: &dyn Metastore) -> Result<Contents> {
    let (objects, driver) = from.objects(&from.config.stores.objects, "").await?;
    Ok((objects, Vec::from_iter(driver)))
}

pub(super) async fn erase_bucket(_: &Opening<'_>) -> Result<()> {
    Ok(())
}
