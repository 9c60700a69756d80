//! Opens the stores of a zone, for a running node, an import or a restore.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use nexus_api::ROOT_ZONE;
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_platform::folders::{make_folder, zone_folder};
use nexus_platform::managed::{self, Opened};
use nexus_platform::probe;
use nexus_platform::store_uri::{StoreUri, location_of};
use nexus_server::ConsistencyCheck;
use nexus_server::mechanisms::Copies;
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_services::authorizer::KeyAuthorizer;
use nexus_services::identity::KeyParts;
use nexus_services::zones::ListedZone;
use nexus_store_api::{CacheStore, DerivedStore, Managed, Metric, RecordStore};

use crate::shared_records::SharedRecords;
use crate::shared_zones::{BarrierGate, SharedZone, SharedZones, SiteStores};

/// Opens the drivers that a node is configured with. In each method, `zone` is `None` for the root
/// zone, and `folder` is the zone's folder.
#[async_trait]
pub trait Drivers: Send + Sync + 'static {
    /// Opens this node's local stores of a zone. It blocks, and after an unclean shutdown it does
    /// so until recovery has finished.
    async fn open(&self, zone: Option<&ListedZone>, folder: &Path) -> Result<OpenStores>;

    /// Opens temporary stores. Given a bucket, they read its contents without taking ownership of
    /// it.
    async fn open_scratch(&self, folder: &Path, bucket: Option<StoreUri>) -> Result<OpenStores>;

    /// Opens only the root zone's metastore.
    fn open_metastore(&self) -> Result<Opened<dyn Metastore>>;

    /// Opens the cache store, which all zones share.
    async fn open_cache(&self) -> Result<Opened<dyn CacheStore>>;

    /// Opens a bucket without a local cache. Returns `None` if `uri` is not a bucket that this
    /// build can open.
    async fn open_bucket(
        &self,
        uri: &StoreUri,
        writable: bool,
    ) -> Result<Option<Arc<dyn ObjectStore>>>;

    /// Empties the bucket prefix of a closed zone, if it has one. Fails unless its folder owns the prefix.
    async fn erase_bucket(&self, zone: &ListedZone, folder: &Path) -> Result<()>;

    /// Opens the object store of a shared zone: the configured bucket, or else the zone's own store.
    /// Without `may_move`, the bucket is used only if the zone is already there. Fails if the zone's
    /// contents are in a bucket that is not configured.
    async fn open_shared_objects(
        &self,
        _id: &str,
        zone: &SharedZone,
        _may_move: bool,
    ) -> Result<Opened<dyn ObjectStore>> {
        Ok((Arc::clone(&zone.stores.objects), None))
    }

    /// Returns the metrics of the bucket that the shared zones use.
    fn shared_metrics(&self) -> Vec<Metric> {
        Vec::new()
    }

    /// Deletes the contents that a destroyed shared zone has in the configured bucket.
    async fn erase_shared_objects(&self, _id: &str) -> Result<()> {
        Ok(())
    }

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
    /// The drivers of this node's own stores.
    pub drivers: Arc<dyn Drivers>,
    /// The data folder. `None` on an in-memory node and on a follower.
    pub data: Option<PathBuf>,
    /// Whether both metadata and file contents survive a restart.
    pub is_durable: bool,
    /// The disk space that search indexes must leave free, in bytes.
    pub disk_reserve_bytes: u64,
    /// The bucket that holds a single node's file contents. `None` if the zones are shared.
    pub bucket: Option<StoreUri>,
    /// The bucket in the node's settings, whether or not the zones are shared.
    pub configured_bucket: Option<StoreUri>,
    /// Set while the root zone does not use that bucket. No other zone moves there before it, so that
    /// one member's setting cannot take a zone out of the others' reach.
    pub is_bucket_on_hold: Arc<AtomicBool>,
    /// The shared stores, if the zones are in a cluster or a database.
    pub shared: Option<Arc<dyn SharedZones>>,
    /// Present on a running node that can hold replicas of zones that span sites.
    pub sites: Option<Arc<dyn SiteStores>>,
    /// The database that replaces the zones' own record stores, if they share one.
    pub records: Option<Arc<dyn SharedRecords>>,
}

impl Storage {
    pub(crate) fn folder_of(&self, zone: Option<&ListedZone>) -> Option<PathBuf> {
        let data = self.data.as_deref()?;
        Some(zone.map_or_else(|| data.to_owned(), |zone| zone_folder(data, &zone.id)))
    }

    /// Returns the bucket's URL in the form that the list of zones records.
    pub(crate) fn bucket_url(&self) -> Option<String> {
        self.bucket.as_ref().map(StoreUri::unmasked)
    }

    /// Returns the URL of the configured bucket without its secrets, or nothing if there is none.
    #[must_use]
    pub fn contents_store(&self) -> String {
        self.configured_bucket
            .as_ref()
            .map(location_of)
            .unwrap_or_default()
    }

    /// Fails if a bucket is configured and cannot be read now. It writes nothing.
    pub(crate) async fn probe_bucket(&self) -> Result<()> {
        let Some(uri) = &self.configured_bucket else {
            return Ok(());
        };
        let store = self.drivers.open_bucket(uri, false).await?.ok_or_else(|| {
            Error::invalid("this build has no driver for the bucket; use one with all features")
                .with("bucket", uri)
        })?;
        probe::objects((store, None)).await.map(drop)
    }

    pub(crate) async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores> {
        let folder = self.folder_of(zone).unwrap_or_default();

        let (id, name) = zone.map_or(("", ROOT_ZONE), |zone| (&zone.id, &zone.name));
        let spans_sites = zone.is_some_and(ListedZone::is_shared);
        let shared = match (zone, &self.sites, &self.shared) {
            (Some(zone), Some(sites), _) if spans_sites => sites.open(zone).await?,
            (_, _, Some(shared)) if !spans_sites => shared.open(id, name).await?,
            _ => {
                zone.map_or(Ok(()), ListedZone::check_not_shared)?;
                return self.drivers.open(zone, &folder).await;
            }
        };
        let may_move = zone.is_none()
            || shared.is_read_only
            || !self.is_bucket_on_hold.load(Ordering::Relaxed);
        let opened = match spans_sites {
            false => {
                self.drivers
                    .open_shared_objects(id, &shared, may_move)
                    .await
            }
            // Other sites cannot read this site's bucket.
            true => Ok((Arc::clone(&shared.stores.objects), None)),
        };
        let (objects, driver) = opened.map_err(|error| error.with("zone", name))?;
        Ok(OpenStores {
            stores: Stores {
                objects,
                ..shared.stores
            },
            records: match shared.is_read_only {
                true => None,
                false => self.drivers.record_store(zone, &folder)?,
            },
            is_read_only: shared.is_read_only,
            copies: shared.barrier.copies(),
            gate: Some(Arc::new(BarrierGate(shared.barrier))),
            managed: Vec::from_iter(driver),
        })
    }

    /// Opens the stores that a zone is imported into, and creates them if there are none.
    pub(crate) async fn stage(&self, zone: &ListedZone) -> Result<OpenStores> {
        let folder = self.folder_of(Some(zone)).unwrap_or_default();
        make_folder(&folder).await?;
        match &self.shared {
            Some(shared) if !shared.imports_locally() => {
                shared.create(&zone.id).await?;
                self.open(Some(zone)).await
            }
            _ => self.drivers.open(Some(zone), &folder).await,
        }
    }
}

/// The open stores of one zone.
pub struct OpenStores {
    /// The stores that the filesystem uses.
    pub stores: Stores,
    /// The record store for SQL queries. It has not connected to its database yet.
    pub records: Option<Arc<dyn RecordStore>>,
    /// Whether this node only reads the zone.
    pub is_read_only: bool,
    /// The read barrier that each request must pass, if the zone is shared.
    pub gate: Option<Arc<dyn ConsistencyCheck>>,
    /// The zone's Raft group, if this node leads one.
    pub copies: Option<Arc<dyn Copies>>,
    /// The drivers, in the order in which they are closed. The metastore closes before the object
    /// store, so that no later commit can refer to new blobs.
    pub managed: Vec<Arc<dyn Managed>>,
}

impl OpenStores {
    /// Closes everything. Returns the error in `outcome` if there is one, and otherwise the first
    /// error from closing.
    pub async fn close_after<T>(self, outcome: Result<T>) -> Result<T> {
        drop(self.stores);
        let closed = managed::close(self.managed).await;
        if let Some(copies) = self.copies {
            copies.close().await;
        }
        outcome.and_then(|value| closed.map(|()| value))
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
        KeyParts {
            zone: ROOT_ZONE.into(),
            settings: self.zone.settings(),
            authorizer: Arc::new(KeyAuthorizer::new(ROOT_ZONE)),
            clock: Arc::new(SystemClock),
            entropy: Arc::new(SystemEntropy),
        }
    }

    pub(crate) async fn close_after<T>(self, outcome: Result<T>) -> Result<T> {
        let outcome = self.zone.close().await.and(outcome);
        drop(self.zone);
        self.stores.close_after(outcome).await
    }
}
