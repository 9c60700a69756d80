//! Opens the store of a zone's contents, and the one that they move out of.

use std::sync::Arc;

use nexus_kernel::{Freshness, KeyRange, Metastore, ObjectStore, Result, Scan};

use super::Opening;
use super::part::Part;

/// The name of the cache folder for a bucket.
pub(super) const CACHE: &str = "bucket-cache";

type Contents = (Arc<dyn ObjectStore>, Vec<Arc<dyn Part>>);

/// Opens the contents of the zone in `metastore`. The parts are in the order in which they close.
pub(super) async fn open(from: &Opening<'_>, metastore: &dyn Metastore) -> Result<Contents> {
    let mut config = from.config.clone();
    config.lacks_metadata = is_empty(metastore).await?;
    open_stores(&Opening {
        config: &config,
        ..*from
    })
    .await
}

/// Deletes everything in the bucket prefix of a closed zone, if it has one. Fails unless its folder owns the prefix.
pub(crate) async fn erase_bucket(from: &Opening<'_>) -> Result<()> {
    super::bucket::erase(from).await
}

async fn is_empty(metastore: &dyn Metastore) -> Result<bool> {
    if metastore.restoring().await?.is_some() {
        return Ok(false);
    }
    let everything = KeyRange {
        start: vec![0].into(),
        end: vec![u8::MAX].into(),
    };
    let first = Scan::forward(everything, 1);
    let page = metastore.scan(first, Freshness::Linearizable).await?;
    Ok(page.entries.is_empty())
}

async fn open_stores(from: &Opening<'_>) -> Result<Contents> {
    let [cache, old_cache] = super::bucket::caches(from).await?;
    let (objects, part) = from.objects(&from.config.stores.objects, cache).await?;
    let Some(uri) = &from.config.objects_from else {
        return Ok((objects, Vec::from_iter(part)));
    };
    let (old, old_part) = from.objects(uri, old_cache).await?;
    let moving = Arc::new(nexus_driver_tiered::MovingStore::start(old, objects));
    // The move stops before the stores close.
    let parts = [Some(moving.clone() as Arc<dyn Part>), part, old_part];
    Ok((moving, parts.into_iter().flatten().collect()))
}
