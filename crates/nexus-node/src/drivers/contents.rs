//! Opens the store of a zone's contents, and the one that they move out of.

use std::sync::Arc;

use nexus_kernel::{Metastore, ObjectStore, Result};
use nexus_platform::probe::has_rows;
use nexus_store_api::Managed;

use super::Opening;
pub(super) use super::bucket::erase as erase_bucket;

/// The name of the cache folder for a bucket.
pub(super) const CACHE: &str = "bucket-cache";

type Contents = (Arc<dyn ObjectStore>, Vec<Arc<dyn Managed>>);

/// Opens the contents of the zone in `metastore`. The drivers are in the order in which they close.
pub(super) async fn open(from: &Opening<'_>, metastore: &dyn Metastore) -> Result<Contents> {
    let mut config = from.config.clone();
    config.lacks_metadata = has_rows(metastore).await? == Some(false);
    open_stores(&Opening {
        config: &config,
        ..*from
    })
    .await
}

async fn open_stores(from: &Opening<'_>) -> Result<Contents> {
    let [cache, old_cache] = super::bucket::caches(from).await?;
    let (objects, driver) = from.objects(&from.config.stores.objects, cache).await?;
    let Some(uri) = &from.config.objects_from else {
        return Ok((objects, Vec::from_iter(driver)));
    };
    let (old, old_driver) = from.objects(uri, old_cache).await?;
    let moving = Arc::new(nexus_driver_tiered::MovingStore::start(old, objects));
    // The move stops before the stores close.
    let drivers = [Some(moving.clone() as Arc<dyn Managed>), driver, old_driver];
    Ok((moving, drivers.into_iter().flatten().collect()))
}
