//! Keeps the contents of shared zones in a bucket.

use std::sync::Arc;

use futures::FutureExt;
use nexus_driver_tiered::{DiskCacheConfig, SharedBucket, SharedConfig};
use nexus_fs::Stores;
use nexus_host::SharedZone;
use nexus_kernel::{ObjectStore, Result};
use nexus_platform::folders::{disk_space, remove_folder};
use nexus_platform::managed::Opened;
use nexus_platform::store_uri::location_of;
use nexus_service_api::SystemEntropy;

use crate::config::{Config, StoreUri};
use crate::drivers::{bucket_of, clock, needs_data_folder};

/// The free space that the cache leaves beyond the disk reserve, because a member without space refuses changes.
const ROOM_BYTES: u64 = 1 << 30;

pub(crate) struct SharedContents(Arc<SharedBucket>);

/// Returns the configured bucket, if there is one, without contacting it.
pub(crate) fn shared_contents(config: &Config) -> Option<SharedContents> {
    let (uri, settings) = (bucket_of(config)?.clone(), Arc::new(config.clone()));
    let shared = SharedConfig {
        location: location_of(&uri),
        connect: Box::new(move || connect(Arc::clone(&settings), uri.clone()).boxed()),
        adopt: config.object_cache.adopts,
        keep_adopted: config.keeps_adopted,
        raise_format: |rows| nexus_fs::format_with_shared_bucket(rows).boxed(),
        is_intact: nexus_fs::is_intact_blob,
        clock: clock(),
        entropy: Arc::new(SystemEntropy),
    };
    Some(SharedContents(SharedBucket::with_cache(
        shared,
        cache(config),
    )))
}

fn cache(config: &Config) -> Option<DiskCacheConfig> {
    let data = needs_data_folder(config).then_some(&config.data);
    let disk = config.object_cache.folder.as_ref().or(data)?.clone();
    let needed = config.disk_reserve_bytes.saturating_add(ROOM_BYTES);
    Some(DiskCacheConfig {
        folder: disk.join("shared-bucket-cache"),
        bytes_max: config.object_cache.bytes_max,
        has_room: Box::new(move || disk_space(&disk).is_some_and(|(free, _)| free >= needed)),
    })
}

/// Removes the copies that a killed node left in its cache. Their keys are gone.
pub(crate) async fn remove_old_cache(config: &Config) {
    if let Some(cache) = cache(config)
        && cache.folder.exists()
        && let Err(error) = remove_folder(&cache.folder).await
    {
        tracing::warn!(%error, "the old disk cache still takes space; delete its folder");
    }
}

async fn connect(config: Arc<Config>, uri: StoreUri) -> Result<Arc<dyn ObjectStore>> {
    let bucket = super::connect(&config, &uri, true).await?;
    bucket.ok_or_else(|| config.drivers.0.objects.missing(&uri))
}

impl SharedContents {
    pub(crate) async fn open(
        &self,
        id: &str,
        zone: &SharedZone,
    ) -> Result<Opened<dyn ObjectStore>> {
        let Stores { metastore, objects } = zone.stores.clone();
        let opening = Arc::clone(&self.0).open(id, &metastore, objects, zone.is_read_only);
        opening.await.map(|(store, driver)| (store, Some(driver)))
    }

    pub(crate) fn metrics(&self) -> Vec<nexus_store_api::Metric> {
        self.0.metrics()
    }

    pub(crate) async fn erase(&self, id: &str) -> Result<()> {
        Arc::clone(&self.0).erase(id).await
    }
}
