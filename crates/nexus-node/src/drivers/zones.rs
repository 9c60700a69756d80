//! Opens the stores of each zone, deriving their settings from those of the root zone.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_host::{CACHE_SHARE, Drivers, OpenStores, Storage};
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_platform::managed::Opened;
use nexus_platform::store_uri::{StoreUri, prefix_of};
use nexus_services::zones::ListedZone;
use nexus_store_api::{CacheStore, DerivedStore, RecordStore};

use super::{StoreOpener, bucket};
use crate::config::Config;

/// The bucket cache size during a restore, which reads each blob once and gains nothing from a
/// larger cache.
const SCRATCH_CACHE_BYTES_MAX: u64 = 64 << 20;

/// Returns the storage that `config` describes, for a standalone node.
pub(crate) fn storage(config: &Config) -> Storage {
    let stores = [&config.stores.metastore, &config.stores.objects];
    Storage {
        drivers: Arc::new(Configured(config.clone())),
        data: super::needs_data_folder(config).then(|| config.data.clone()),
        is_durable: stores.iter().all(|store| store.scheme() != "memory"),
        bucket: super::bucket_of(config).cloned(),
        shared: None,
    }
}

/// Derives the store settings of a zone other than the root zone.
pub(super) fn config_of(root: &Config, id: &str, bucket: Option<&str>) -> Result<Config> {
    let mut config = root.clone();
    config.is_one_of_many = true;
    let stores = &mut config.stores;
    stores.metastore = uri(&format!("{}:", stores.metastore.scheme()))?;
    stores.objects = match bucket {
        Some(bucket) => prefix_of(bucket, id)?,
        None if stores.objects.scheme() == "memory" => uri("memory:")?,
        None => uri("local:")?,
    };
    // A configured record store holds the tables of only one zone, the root zone.
    config
        .record_store
        .take_if(|store| store.scheme() != "none");
    (config.objects_from, config.object_cache.folder) = (None, None);
    // Request rates are counted in the root zone's cache store.
    config.cache_store = uri("none:")?;
    config.object_cache.bytes_max /= CACHE_SHARE;
    config.memory.metastore_bytes /= CACHE_SHARE;
    Ok(config)
}

fn uri(text: &str) -> Result<StoreUri> {
    text.parse().map_err(Error::corrupt)
}

struct Configured(Config);

impl Configured {
    fn config_of(&self, zone: Option<&ListedZone>) -> Result<Config> {
        match zone {
            Some(zone) => config_of(&self.0, &zone.id, zone.bucket.as_deref()),
            None => Ok(self.0.clone()),
        }
    }
}

#[async_trait]
impl Drivers for Configured {
    async fn open(&self, zone: Option<&ListedZone>, folder: &Path) -> Result<OpenStores> {
        let config = &self.config_of(zone)?;
        StoreOpener { config, folder }.stores().await
    }

    async fn open_scratch(&self, folder: &Path, bucket: Option<StoreUri>) -> Result<OpenStores> {
        let config = &mut config_of(&self.0, "", None)?;
        config.data = folder.to_owned();
        (config.read_only, config.object_cache.adopts) = (bucket.is_some(), false);
        config.stores.metastore = uri("redb:")?;
        config.stores.objects = bucket.unwrap_or(uri("local:")?);
        config.record_store = Some(uri("none:")?);
        config.object_cache.bytes_max = SCRATCH_CACHE_BYTES_MAX;
        StoreOpener { config, folder }.stores().await
    }

    fn open_metastore(&self) -> Result<Opened<dyn Metastore>> {
        StoreOpener::root(&self.0).metastore()
    }

    async fn open_cache(&self) -> Result<Opened<dyn CacheStore>> {
        StoreOpener::root(&self.0).cache().await
    }

    async fn open_bucket(
        &self,
        uri: &StoreUri,
        writable: bool,
    ) -> Result<Option<Arc<dyn ObjectStore>>> {
        super::bare_bucket(uri, writable).await
    }

    async fn erase_bucket(&self, zone: &ListedZone, folder: &Path) -> Result<()> {
        let config = &self.config_of(Some(zone))?;
        bucket::erase(&StoreOpener { config, folder }).await
    }

    fn record_store(
        &self,
        zone: Option<&ListedZone>,
        folder: &Path,
    ) -> Result<Option<Arc<dyn RecordStore>>> {
        let config = &self.config_of(zone)?;
        StoreOpener { config, folder }.records()
    }

    fn derived_store(&self, folder: &Path) -> Option<Arc<dyn DerivedStore>> {
        super::derived_store(&self.0, folder)
    }
}
