//! Opens the stores of each zone, deriving their settings from those of the root zone.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_host::{CACHE_SHARE, Drivers, OpenStores, SharedZone, Storage};
use nexus_kernel::{Error, Freshness, Metastore, ObjectStore, Result};
use nexus_platform::data_folder::DataFolder;
use nexus_platform::managed::Opened;
use nexus_platform::store_uri::{StoreUri, prefix_of};
use nexus_services::zones::ListedZone;
use nexus_store_api::{CacheStore, DerivedStore, Metric, RecordStore};

use super::{StoreOpener, bucket};
use crate::config::Config;
use crate::registry::ObjectDriver;

/// The bucket cache size during a restore, which reads each blob once and gains nothing from a
/// larger cache.
const SCRATCH_CACHE_BYTES_MAX: u64 = 64 << 20;

/// The row in which `nexus-driver-tiered` records the bucket of a shared zone. A build without that
/// driver must read it too.
const BUCKET_ROW: &[u8] = b"\xffbucket/location";

/// Returns the storage that `config` describes. The caller adds the shared zones, if there are any.
pub(crate) fn storage(config: &Config) -> Storage {
    let stores = [&config.stores.metastore, &config.stores.objects];
    let is_shared =
        super::is_database(&config.stores.metastore) || DataFolder::is_of_member(&config.data);
    Storage {
        drivers: Arc::new(Configured(config.clone(), bucket::shared_contents(config))),
        data: super::needs_data_folder(config).then(|| config.data.clone()),
        is_durable: stores.iter().all(|store| store.scheme() != "memory"),
        disk_reserve_bytes: config.disk_reserve_bytes,
        bucket: super::bucket_of(config).filter(|_| !is_shared).cloned(),
        configured_bucket: super::bucket_of(config).cloned(),
        is_bucket_on_hold: Arc::default(),
        shared: None,
        sites: None,
        records: None,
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
        None if matches!(
            root.drivers.0.objects.get(&stores.objects),
            Ok(ObjectDriver::Local(_))
        ) =>
        {
            uri(&format!("{}:", stores.objects.scheme()))?
        }
        None => uri("local:")?,
    };
    // Other zones use the configured record store only through `Storage::records`.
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

struct Configured(Config, Option<bucket::SharedContents>);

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
        if self.0.stores.objects.is_encrypted()
            && let Some(store) = super::bucket_of(config).filter(|store| !store.is_encrypted())
        {
            tracing::warn!(%store, "a zone is still in an unencrypted bucket; to move it, back it up and run `nexus zones restore --replace`");
        }
        StoreOpener { config, folder }.stores().await
    }

    async fn open_scratch(&self, folder: &Path, bucket: Option<StoreUri>) -> Result<OpenStores> {
        let config = &mut config_of(&self.0, "", None)?;
        (config.data, config.member.sites_address) = (folder.to_owned(), None);
        (config.read_only, config.object_cache.adopts) = (bucket.is_some(), false);
        (config.stores.metastore, config.member.address) = (uri("redb:")?, None);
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
        bucket::connect(&self.0, uri, writable).await
    }

    async fn erase_bucket(&self, zone: &ListedZone, folder: &Path) -> Result<()> {
        let config = &self.config_of(Some(zone))?;
        bucket::erase(&StoreOpener { config, folder }).await
    }

    async fn open_shared_objects(
        &self,
        id: &str,
        zone: &SharedZone,
        may_move: bool,
    ) -> Result<Opened<dyn ObjectStore>> {
        if let (Some(bucket), true) = (&self.1, may_move) {
            return bucket.open(id, zone).await;
        }
        let rows = &zone.stores.metastore;
        if rows.restoring().await?.is_none()
            && let Some(row) = rows.get(BUCKET_ROW, Freshness::Linearizable).await?
        {
            if let Some(bucket) = &self.1 {
                return bucket.open(id, zone).await;
            }
            let message = "the zone's contents are in a bucket, but this node has none; give all \
                 nodes the same `object_store`";
            return Err(
                Error::conflict(message).with("expected", String::from_utf8_lossy(&row.bytes))
            );
        }
        Ok((Arc::clone(&zone.stores.objects), None))
    }

    fn shared_metrics(&self) -> Vec<Metric> {
        self.1
            .iter()
            .flat_map(bucket::SharedContents::metrics)
            .collect()
    }

    async fn erase_shared_objects(&self, id: &str) -> Result<()> {
        match &self.1 {
            Some(bucket) => bucket.erase(id).await,
            None => Ok(()),
        }
    }

    fn record_store(
        &self,
        zone: Option<&ListedZone>,
        folder: &Path,
    ) -> Result<Option<Arc<dyn RecordStore>>> {
        let config = &self.config_of(zone)?;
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
