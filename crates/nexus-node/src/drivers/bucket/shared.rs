//! Keeps the contents of shared zones in a bucket.

use std::sync::Arc;

use futures::FutureExt;
use nexus_driver_tiered::{SharedBucket, SharedConfig};
use nexus_fs::Stores;
use nexus_host::SharedZone;
use nexus_kernel::{ObjectStore, Result};
use nexus_platform::managed::Opened;
use nexus_platform::store_uri::location_of;
use nexus_service_api::SystemEntropy;

use crate::config::{Config, StoreUri};
use crate::drivers::{bucket_of, clock};

pub(crate) struct SharedContents(Arc<SharedBucket>);

/// Returns the configured bucket, if there is one, without contacting it.
pub(crate) fn shared_contents(config: &Config) -> Option<SharedContents> {
    let (uri, settings) = (bucket_of(config)?.clone(), Arc::new(config.clone()));
    Some(SharedContents(SharedBucket::new(SharedConfig {
        location: location_of(&uri),
        connect: Box::new(move || connect(Arc::clone(&settings), uri.clone()).boxed()),
        adopt: config.object_cache.adopts,
        keep_adopted: config.keeps_adopted,
        raise_format: |rows| nexus_fs::format_with_shared_bucket(rows).boxed(),
        is_intact: nexus_fs::is_intact_blob,
        clock: clock(),
        entropy: Arc::new(SystemEntropy),
    })))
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
