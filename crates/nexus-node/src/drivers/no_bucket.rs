//! Replaces the `bucket` module in a build without bucket support.

use nexus_kernel::{Metastore, Result};

use super::{Contents, StoreOpener};

pub(super) async fn contents(from: &StoreOpener<'_>, _: &dyn Metastore) -> Result<Contents> {
    let (objects, driver) = from.objects(&from.config.stores.objects, "").await?;
    Ok((objects, Vec::from_iter(driver)))
}

pub(super) async fn erase(_: &StoreOpener<'_>) -> Result<()> {
    Ok(())
}
