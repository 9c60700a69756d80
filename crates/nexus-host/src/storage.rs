//! Opens the stores of a zone, for a running node, an import or a restore.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::ROOT_ZONE;
use nexus_app::site_groups::SiteGroups;
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_kernel::{ObjectStore, Result};
use nexus_platform::folders::zone_folder;
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_services::authorizer::KeyAuthorizer;
use nexus_services::identity::KeyParts;
use nexus_services::vault::MasterKeys;
use nexus_services::zones::ListedZone;
use nexus_store_api::opened::Opened;
use nexus_store_api::store_uri::{StoreUri, location_of};
use nexus_store_api::{CacheStore, DerivedStore, RecordStore};

use crate::backend::{Backend, OpenStores};
use crate::shared_records::SharedRecords;

/// Opens the stores that are the same with every [`Backend`].
#[async_trait]
pub trait Drivers: Send + Sync + 'static {
    /// Opens temporary stores. Given a bucket, they read its contents without taking ownership of
    /// it.
    async fn open_scratch(&self, folder: &Path, bucket: Option<StoreUri>) -> Result<OpenStores>;

    /// Opens the cache store, which all zones share.
    async fn open_cache(&self) -> Result<Opened<dyn CacheStore>>;

    /// Opens a bucket without a local cache. Returns `None` if `uri` is not a bucket that this
    /// build can open.
    async fn open_bucket(
        &self,
        uri: &StoreUri,
        writable: bool,
    ) -> Result<Option<Arc<dyn ObjectStore>>>;

    /// Returns the master keys, which open an encrypted backup folder.
    fn master_keys(&self) -> Result<MasterKeys>;

    /// Returns the record store that holds the zone's SQL tables, if it has one.
    fn record_store(
        &self,
        zone: Option<&ListedZone>,
        folder: &Path,
    ) -> Result<Option<Arc<dyn RecordStore>>>;

    /// Returns the store in which search caches derived data, if there is one. `in_database` is
    /// the one that the zone's record store offers.
    fn derived_store(
        &self,
        folder: &Path,
        in_database: Option<Arc<dyn DerivedStore>>,
    ) -> Option<Arc<dyn DerivedStore>>;
}

/// Where the zones of a node are stored.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Storage {
    /// The backend in which every zone begins and ends.
    pub backend: Arc<dyn Backend>,
    /// The backend of the zones that span sites, and their groups, if this node can hold such zones.
    pub sites: Option<(Arc<dyn Backend>, Arc<dyn SiteGroups>)>,
    /// The drivers of the other stores.
    pub drivers: Arc<dyn Drivers>,
    /// The data folder. `None` on an in-memory node and on a follower.
    pub data: Option<PathBuf>,
    /// The disk space that search indexes must leave free, in bytes.
    pub disk_reserve_bytes: u64,
    /// The bucket in the node's settings.
    pub bucket: Option<StoreUri>,
    /// The database that replaces the zones' own record stores, if they share one.
    pub records: Option<Arc<dyn SharedRecords>>,
}

impl Storage {
    pub(crate) fn folder_of(&self, zone: Option<&ListedZone>) -> Option<PathBuf> {
        let data = self.data.as_deref()?;
        Some(zone.map_or_else(|| data.to_owned(), |zone| zone_folder(data, &zone.id)))
    }

    /// Returns the configured bucket if it belongs to this node alone.
    pub fn own_bucket(&self) -> Option<&StoreUri> {
        let is_own = self.backend.capabilities().owns_bucket;
        self.bucket.as_ref().filter(|_| is_own)
    }

    /// Returns that bucket's URL in the form that the list of zones records.
    pub(crate) fn bucket_url(&self) -> Option<String> {
        self.own_bucket().map(StoreUri::unmasked)
    }

    /// Returns the URL of the configured bucket without its secrets, or nothing if there is none.
    #[must_use]
    pub fn contents_store(&self) -> String {
        self.bucket.as_ref().map(location_of).unwrap_or_default()
    }

    pub(crate) async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores> {
        let backend = match (zone, &self.sites) {
            (Some(zone), Some((sites, _))) if zone.is_shared() => sites,
            (Some(zone), _) => zone.check_not_shared().map(|()| &self.backend)?,
            (None, _) => &self.backend,
        };
        // This comes first, so that a wrong URL takes no bucket over.
        let records = match (zone, &self.records, self.folder_of(zone)) {
            (Some(zone), Some(shared), _) => Some(shared.zone(&zone.id)),
            (_, _, None) if backend.capabilities().is_shared => None,
            (_, _, folder) => self
                .drivers
                .record_store(zone, &folder.unwrap_or_default())?,
        };
        let mut open = backend.open(zone).await?;
        // The tables belong to the leader, or to the node whose data this one has copied.
        open.records = records.filter(|_| !open.is_read_only);
        Ok(open)
    }
}

/// Opens a zone without services and with default settings, for maintenance.
pub(crate) async fn open_bare(stores: &Stores, name: &str) -> Result<Zone> {
    let authorizer = Arc::new(KeyAuthorizer::new(name));
    Box::pin(Zone::open(
        stores.clone(),
        authorizer,
        ZoneConfig::default(),
    ))
    .await
}

/// Returns what the services of a [bare](open_bare) zone depend on.
pub(crate) fn bare_parts(zone: &Zone, name: &str) -> KeyParts {
    KeyParts {
        zone: name.into(),
        settings: zone.settings(),
        authorizer: Arc::new(KeyAuthorizer::new(name)),
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
    }
}

/// The root zone of a stopped node, opened in order to change its service rows.
pub(crate) struct OfflineRoot {
    zone: Zone,
    stores: OpenStores,
}

impl OfflineRoot {
    pub(crate) async fn open(storage: &Storage) -> Result<Self> {
        let stores = storage.open(None).await?;
        match open_bare(&stores.stores, ROOT_ZONE).await {
            Ok(zone) => Ok(Self { zone, stores }),
            Err(error) => stores.close_after(Err(error)).await,
        }
    }

    pub(crate) fn parts(&self) -> KeyParts {
        bare_parts(&self.zone, ROOT_ZONE)
    }

    pub(crate) async fn close_after<T>(self, outcome: Result<T>) -> Result<T> {
        let outcome = self.zone.close().await.and(outcome);
        drop(self.zone);
        self.stores.close_after(outcome).await
    }
}
