//! Describes where the zones of a node are stored.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_backends::{Local, StoreOpener, bucket};
use nexus_config::stores::{bare, bucket_of, config_of, needs_data_folder};
use nexus_config::{Config, StoreUri};
use nexus_host::{Drivers, OpenStores, Storage};
use nexus_kernel::{ObjectStore, Result};
use nexus_services::vault::MasterKeys;
use nexus_services::zones::ListedZone;
use nexus_store_api::opened::Opened;
use nexus_store_api::{CacheStore, DerivedStore, RecordStore};

/// The bucket cache size during a restore, which reads each blob once and gains nothing from a
/// larger cache.
const SCRATCH_CACHE_BYTES_MAX: u64 = 64 << 20;

/// Returns the storage of a single node. Any other node replaces the backend.
pub(crate) fn storage(config: &Config) -> Storage {
    Storage {
        backend: Arc::new(Local::new(config)),
        drivers: Arc::new(Configured(config.clone())),
        data: needs_data_folder(config).then(|| config.data.clone()),
        disk_reserve_bytes: config.disk_reserve_bytes,
        bucket: bucket_of(config).cloned(),
        sites: None,
        records: None,
    }
}

struct Configured(Config);

#[async_trait]
impl Drivers for Configured {
    async fn open_scratch(&self, folder: &Path, bucket: Option<StoreUri>) -> Result<OpenStores> {
        let config = &mut config_of(&self.0, "", None)?;
        (config.data, config.member.sites_address) = (folder.to_owned(), None);
        (config.read_only, config.object_cache.adopts) = (bucket.is_some(), false);
        config.stores.metastore = bare("redb");
        config.stores.objects = bucket.unwrap_or_else(|| bare("local"));
        config.object_cache.bytes_max = SCRATCH_CACHE_BYTES_MAX;
        StoreOpener { config, folder }.stores().await
    }

    async fn open_cache(&self) -> Result<Opened<dyn CacheStore>> {
        StoreOpener::root(&self.0).cache().await
    }

    async fn open_bucket(
        &self,
        uri: &StoreUri,
        writable: bool,
    ) -> Result<Option<Arc<dyn ObjectStore>>> {
        bucket::connect(&self.0, uri, writable).await
    }

    fn master_keys(&self) -> Result<MasterKeys> {
        self.0.master_keys()
    }

    fn record_store(
        &self,
        zone: Option<&ListedZone>,
        folder: &Path,
    ) -> Result<Option<Arc<dyn RecordStore>>> {
        let config = match zone {
            Some(zone) => &config_of(&self.0, &zone.id, zone.bucket.as_deref())?,
            None => &self.0,
        };
        StoreOpener { config, folder }.records()
    }

    fn derived_store(
        &self,
        folder: &Path,
        in_database: Option<Arc<dyn DerivedStore>>,
    ) -> Option<Arc<dyn DerivedStore>> {
        super::derived_store(&self.0, folder, in_database)
    }
}
