//! Checks and opens the stores that a configuration names, with the drivers of its registry.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use nexus_driver_memory::MemoryRouter;
use nexus_fs::Stores;
use nexus_host::{OpenStores, SharedRecords, SharedZones};
use nexus_kernel::{Error, Metastore, ObjectStore, Result, VfsRouter};
use nexus_platform::data_folder::{DataFolder, check_not_sqlite, claim_for_sqlite};
use nexus_platform::guards;
use nexus_platform::managed::Opened;
use nexus_service_api::{Clock, IdentityProvider, PluginEngine, SystemClock, Topic};
use nexus_store_api::{CacheStore, DerivedStore, Managed, RecordStore};
use tokio_util::sync::CancellationToken;

use crate::config::{Config, ProviderConfig, StoreUri};
use crate::registry::{Location, ObjectDriver};
use crate::runtime::open_in_place;

pub(crate) mod accounts;
pub(crate) mod automation;
#[cfg(feature = "driver-azure")]
mod azure;
#[cfg_attr(not(feature = "bucket"), path = "drivers/no_bucket.rs")]
pub(crate) mod bucket;
pub(crate) mod buffers;
mod built_in;
#[cfg_attr(not(feature = "driver-postgres"), path = "drivers/no_database.rs")]
mod database;
#[cfg(feature = "driver-folder")]
mod folder;
#[cfg(feature = "driver-gcs")]
mod gcs;
#[cfg(feature = "driver-gdrive")]
mod gdrive;
pub(crate) mod knowledge;
#[cfg(feature = "driver-local")]
mod local;
#[cfg(feature = "driver-raft")]
pub(crate) mod member_disk;
#[cfg_attr(not(feature = "driver-models"), path = "drivers/no_models.rs")]
mod models;
#[cfg(feature = "driver-opendal")]
mod opendal;
#[cfg(feature = "driver-raft")]
pub(crate) mod raft;
#[cfg(feature = "driver-redb")]
mod redb;
#[cfg(feature = "driver-redis")]
mod redis;
#[cfg(feature = "driver-s3")]
mod s3;
#[cfg_attr(
    not(all(feature = "driver-redb", feature = "driver-local")),
    path = "drivers/no_salvage.rs"
)]
pub(crate) mod salvage;
#[cfg(feature = "driver-raft")]
mod sites;
#[cfg(feature = "driver-sqlite")]
mod sql;
#[cfg_attr(not(feature = "driver-otlp"), path = "drivers/no_traces.rs")]
pub(crate) mod traces;
pub(crate) mod zones;

macro_rules! features {
    ($($name:literal)*) => {
        /// Every Cargo feature of the node, and whether this build enables it.
        pub(crate) const FEATURES: &[(&str, bool)] = &[$(($name, cfg!(feature = $name))),*];
    };
}

features! {
    "door-fuse" "door-s3" "driver-azure" "driver-endpoint" "driver-folder" "driver-gcs" "driver-gdrive" "driver-kafka" "driver-local"
    "driver-models" "driver-nats" "driver-oidc" "driver-onnx" "driver-opendal" "driver-otlp" "driver-postgres" "driver-raft"
    "driver-redb" "driver-redis" "driver-s3" "driver-sqlite" "driver-wasm" "bucket" "fuse" "s3-gateway"
}

const POSTGRES: &[&str] = &["postgresql", "postgres"];
pub(crate) fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemClock)
}

/// Returns whether any configured store needs a data folder.
pub(crate) fn needs_data_folder(config: &Config) -> bool {
    let stores = [&config.stores.metastore, &config.stores.objects];
    stores.iter().any(|uri| uri.scheme() != "memory") || record_store(config).scheme() == "sqlite"
}

/// Returns the URI of the store for the SQL tables. By default, an in-memory zone has none, so that
/// it writes nothing to disk.
pub(crate) fn record_store(config: &Config) -> StoreUri {
    let embeds = cfg!(feature = "driver-sqlite") && config.stores.metastore.scheme() != "memory";
    let usual = || {
        if embeds { "sqlite:" } else { "none:" }
            .parse()
            .expect("both literals are valid store URIs")
    };
    config.record_store.clone().unwrap_or_else(usual)
}

/// Returns the store for the data that search derives from files. An in-memory zone has none, so
/// that it writes nothing to disk.
pub(crate) fn derived_store(
    config: &Config,
    folder: &Path,
    in_database: Option<Arc<dyn DerivedStore>>,
) -> Option<Arc<dyn DerivedStore>> {
    #[cfg(feature = "driver-sqlite")]
    if config.stores.metastore.scheme() != "memory" {
        let mut file = nexus_driver_sql::SqliteConfig::new(folder.join("search.sqlite"));
        file.reserve_bytes = config.disk_reserve_bytes;
        let file = nexus_driver_sql::SqliteDerivedStore::new(file);
        return Some(match in_database {
            Some(database) => file.move_into(database),
            None => Arc::new(file),
        });
    }
    drop((config, folder, in_database));
    None
}

/// Checks that this build has the drivers that a configuration names, and that bucket URIs are well
/// formed.
///
/// # Errors
///
/// Returns `Unsupported`, naming the required feature, if a driver is missing. Returns
/// `InvalidArgument` for a malformed URI.
pub(crate) fn check(config: &Config) -> Result<()> {
    config.check_member(is_database(&config.stores.metastore))?;
    let (stores, drivers) = (&config.stores, &config.drivers.0);
    if stores.metastore.scheme() == "raft" {
        return Err(Error::unsupported(
            "a cluster has no URL; set `metastore` to raft, without a colon, and run `nexus-node cluster init`",
        ));
    }
    drivers.metastores.check(&stores.metastore)?;
    check_database(config)?;
    check_read_only(config)?;
    drivers.records.check(&record_store(config))?;
    drivers.caches.check(&config.cache_store)?;
    #[cfg(feature = "driver-redis")]
    redis::check(&config.cache_store)?;
    #[cfg(feature = "driver-sqlite")]
    sql::check(config)?;
    for uri in [&stores.objects].into_iter().chain(&config.objects_from) {
        drivers.objects.check(uri)?;
        let uri = &config.check_encryption(uri)?;
        if let Some(bucket) = drivers
            .attached
            .iter()
            .find(|opener| opener.scheme == uri.scheme() && config.drivers.is_bucket(uri))
        {
            (bucket.check)(uri)?;
        }
    }
    let is_movable = |uri: &StoreUri| {
        ["local", "memory"].contains(&uri.scheme()) || config.drivers.is_bucket(uri)
    };
    match &config.objects_from {
        // The other zones would look for their contents with the new driver.
        Some(old) if !is_movable(old) || !is_movable(&stores.objects) => Err(Error::unsupported(
            "`object_store_from` moves contents only between `local:` and buckets; back the node up and restore it instead",
        )),
        Some(_) if !cfg!(feature = "bucket") => Err(Error::unsupported(
            "this build cannot move contents between object stores; rebuild it with \
             --features bucket",
        )),
        _ => Ok(()),
    }
}

/// Rejects settings that conflict with `read_only`.
fn check_read_only(config: &Config) -> Result<()> {
    let other = match config {
        _ if !config.read_only => return Ok(()),
        _ if config.object_cache.adopts => "`object_adopt`",
        _ if config.objects_from.is_some() => "`object_store_from`",
        _ if is_database(&config.stores.metastore) => "zones in PostgreSQL",
        _ if DataFolder::is_of_member(&config.data) => "the data folder of a cluster member",
        _ => return Ok(()),
    };
    Err(Error::invalid(format!(
        "`read_only` cannot be used with {other}; remove one of them"
    )))
}

/// Returns the URI of the object store if it is a bucket.
pub(crate) fn bucket_of(config: &Config) -> Option<&StoreUri> {
    let store = &config.stores.objects;
    config.drivers.is_bucket(store).then_some(store)
}

/// Returns whether the contents are in `local:` or a bucket, which repair and sites open by themselves.
pub(crate) fn has_usual_objects(config: &Config) -> bool {
    config.stores.objects.scheme() == "local" || bucket_of(config).is_some()
}

/// Returns the database that holds the SQL tables of all zones, if `record_zones` asks for one.
pub(crate) fn shared_records(config: &Config) -> Result<Option<Arc<dyn SharedRecords>>> {
    match record_store(config) {
        _ if !config.shares_records => Ok(None),
        #[cfg(feature = "driver-postgres")]
        uri if is_database(&uri) => database::records(&uri).map(Some),
        uri => Err(Error::invalid(
            "only PostgreSQL can hold the SQL tables of all zones; set `record_store` to a \
             PostgreSQL URL, or set `record_zones` to root",
        )
        .with("store", uri)),
    }
}

/// Returns whether `uri` names a PostgreSQL database.
pub(crate) fn is_database(uri: &StoreUri) -> bool {
    POSTGRES.contains(&uri.scheme())
}

/// Requires the contents of zones in PostgreSQL to be there too, or in a bucket. A standby node
/// could not reach them anywhere else.
fn check_database(config: &Config) -> Result<()> {
    let (rows, objects) = (&config.stores.metastore, &config.stores.objects);
    let are_shared =
        is_database(objects) && objects.rest().is_empty() || bucket_of(config).is_some();
    if is_database(rows) && are_shared && config.objects_from.is_none() {
        return check_shared_bucket(config);
    }
    let mut all = [rows, objects].into_iter().chain(&config.objects_from);
    if !all.any(is_database) {
        return Ok(());
    }
    Err(Error::invalid(
        "a zone in PostgreSQL must store its contents there or in a bucket; set `metastore` \
         to the database URL, set `object_store` to \"postgresql:\" or a bucket URL, and do \
         not set `object_store_from`",
    ))
}

fn check_shared_bucket(config: &Config) -> Result<()> {
    if bucket_of(config).is_none() || !config.object_cache.acknowledges {
        return Ok(());
    }
    Err(Error::unsupported(
        "a cluster or a database acknowledges a write only when the bucket has it, because \
         other nodes cannot read this node's journal; remove `object_durability`",
    ))
}

/// Returns the settings of the stores on a cluster member's own disk. With a bucket, they hold the
/// contents that have not been moved yet.
#[cfg(feature = "driver-raft")]
pub(crate) fn on_member_disk(config: &Config) -> Result<Config> {
    let mut local = config.clone();
    if bucket_of(config).is_none() {
        return Ok(local);
    }
    check_shared_bucket(config)?;
    if !DataFolder::is_of_member(&config.data) && bucket::has_index(&StoreOpener::root(config)) {
        return Err(Error::unsupported(
            "a cluster cannot read a single node's bucket; back this node up, restore it into \
             a new data folder without `object_store`, and run `cluster init` there",
        )
        .with("folder", config.data.display()));
    }
    local.stores.objects = match local.objects_from.take() {
        Some(old) => old,
        None if has_objects_elsewhere(config) => {
            return Err(Error::invalid(
                "this node kept its contents outside the data folder; set `object_store_from` to \
                 its previous `object_store`. If all contents have moved, create this folder instead",
            )
            .with("folder", config.data.join("objects").display()));
        }
        None => "local:".parse().map_err(Error::invalid)?,
    };
    Ok(local)
}

/// Returns whether the root zone has a metastore on this node, but no `objects` folder.
#[cfg(feature = "driver-raft")]
fn has_objects_elsewhere(config: &Config) -> bool {
    let cluster = config
        .data
        .join(nexus_platform::data_folder::member::CLUSTER);
    let mut files = std::fs::read_dir(cluster).into_iter().flatten().flatten();
    let has_rows = member_disk::MemberDisk::is_used(config)
        || files.any(|file| file.file_name().to_string_lossy().starts_with("state-"));
    has_rows && !config.data.join("objects").exists()
}

/// A database that holds all zones, and of which this node has acquired exclusive use.
pub(crate) struct Database {
    pub(crate) zones: Arc<dyn SharedZones>,
    /// Cancelled when the node loses exclusive use of the database.
    pub(crate) lost: CancellationToken,
}

/// A database that holds all zones, on which this node works beside others.
pub(crate) struct Joined {
    pub(crate) cluster: Arc<dyn nexus_host::Cluster>,
    /// Whether this node has the root zone, because no other was running.
    pub(crate) is_first: bool,
    pub(crate) leave: futures::future::BoxFuture<'static, ()>,
}

pub(crate) use database::{join as join_database, probe as probe_database, take as take_database};

/// The object store, and its drivers in the order in which they must be closed.
type Contents = (Arc<dyn ObjectStore>, Vec<Arc<dyn Managed>>);

/// The settings and folder from which one zone's stores are opened. A store whose URI has no path
/// is placed in that folder.
pub(crate) struct StoreOpener<'a> {
    pub config: &'a Config,
    pub folder: &'a Path,
}

impl<'a> From<Location<'a>> for StoreOpener<'a> {
    fn from(Location { config, folder, .. }: Location<'a>) -> Self {
        Self { config, folder }
    }
}

impl<'a> StoreOpener<'a> {
    fn at(&self, uri: &'a StoreUri) -> Location<'a> {
        let &Self { config, folder } = self;
        Location {
            uri,
            folder,
            config,
        }
    }

    pub(crate) fn root(config: &'a Config) -> Self {
        let folder = &config.data;
        Self { config, folder }
    }

    /// Opens the zone's stores. This blocks, and after an unclean shutdown it blocks until recovery
    /// has finished.
    pub(crate) async fn stores(&self) -> Result<OpenStores> {
        let is_read_only = self.config.read_only;
        check(self.config)?;
        // A read-only node must not use the tables, which may belong to the node whose data it has
        // copied.
        let records = self.records()?.filter(|_| !is_read_only);
        let (metastore, driver) = open_in_place(|| self.metastore())?;
        let (objects, others) = Box::pin(bucket::contents(self, &*metastore)).await?;
        let managed = Vec::from_iter(driver.into_iter().chain(others));
        let (metastore, objects) = match is_read_only {
            true => (
                guards::read_only_metastore(metastore),
                guards::read_only_objects(objects),
            ),
            false => (guards::fenced(metastore, &managed), objects),
        };
        Ok(OpenStores {
            stores: Stores { metastore, objects },
            records,
            is_read_only,
            gate: None,
            copies: None,
            managed,
        })
    }

    fn sqlite_metastore(&self) -> PathBuf {
        let usual = self.folder.join("metastore.sqlite");
        self.config.stores.metastore.path_or(&usual)
    }

    pub(crate) fn metastore(&self) -> Result<Opened<dyn Metastore>> {
        let uri = &self.config.stores.metastore;
        match uri.scheme() {
            _ if self.config.is_one_of_many || !needs_data_folder(self.config) => {}
            "sqlite" => claim_for_sqlite(self.folder, &self.sqlite_metastore())?,
            _ => check_not_sqlite(self.folder)?,
        }
        self.config.drivers.0.metastores.get(uri)?(self.at(uri))
    }

    pub(crate) fn records(&self) -> Result<Option<Arc<dyn RecordStore>>> {
        let uri = &record_store(self.config);
        let open = || self.config.drivers.0.records.get(uri)?(self.at(uri));
        (uri.scheme() != "none").then(open).transpose()
    }

    pub(crate) async fn cache(&self) -> Result<Opened<dyn CacheStore>> {
        let uri = &self.config.cache_store;
        self.config.drivers.0.caches.get(uri)?(self.at(uri)).await
    }

    /// Opens the object store at `uri`. If it is a bucket, `cache` is the name of the folder for
    /// its local cache.
    pub(crate) async fn objects(
        &self,
        uri: &StoreUri,
        cache: &str,
    ) -> Result<Opened<dyn ObjectStore>> {
        #[cfg(not(feature = "bucket"))]
        let _ = (cache, self.config.lacks_metadata);
        let drivers = &self.config.drivers.0.objects;
        match drivers.get(uri)? {
            ObjectDriver::Local(open) => open(self.at(uri)),
            #[cfg(feature = "bucket")]
            _ if let Some(far) = bucket::connect(self.config, uri, true).await? => {
                bucket::open(self, uri, far, cache).await
            }
            _ => Err(drivers.missing(uri)),
        }
    }
}

/// Creates the OpenID Connect provider without contacting it.
#[cfg(feature = "driver-oidc")]
pub(crate) fn provider(given: &ProviderConfig) -> Result<Arc<dyn IdentityProvider>> {
    use nexus_driver_oidc::{OidcConfig, OidcProvider};

    let mut config = OidcConfig::new(&given.issuer, &given.client_id, &given.redirect_uri);
    let secret = given.client_secret.as_ref().map(crate::KeySource::read);
    config.client_secret = secret.transpose()?;
    config.audience.clone_from(&given.audience);
    Ok(Arc::new(OidcProvider::new(config, clock())?))
}

#[cfg(not(feature = "driver-oidc"))]
pub(crate) fn provider(_: &ProviderConfig) -> Result<Arc<dyn IdentityProvider>> {
    Err(Error::unsupported(
        "this build has no OpenID Connect support; rebuild it with --features driver-oidc",
    ))
}

/// Connects to the topic at `url` with the driver of this name.
async fn connect_to_broker(driver: &str, url: &str) -> Result<Arc<dyn Topic>> {
    match (driver, url) {
        #[cfg(feature = "driver-kafka")]
        ("kafka", _) => nexus_driver_kafka::connect(url, clock()).await,
        #[cfg(feature = "driver-nats")]
        ("nats", _) => nexus_driver_nats::connect(url).await,
        _ => Err(Error::unsupported(format!(
            "this build does not support the broker; rebuild it with --features driver-{driver}"
        ))),
    }
}

/// Returns the engine for WebAssembly plugins, if this build has one.
fn plugin_engine() -> Result<Option<Arc<dyn PluginEngine>>> {
    #[cfg(feature = "driver-wasm")]
    return Ok(Some(Arc::new(nexus_driver_wasm::Engine::new()?)));
    #[cfg(not(feature = "driver-wasm"))]
    Ok(None)
}

/// Opens the driver of a bucket. Only [`bucket::connect`], which adds encryption, may call this.
async fn bare_bucket(
    config: &Config,
    uri: &StoreUri,
    writable: bool,
) -> Result<Option<Arc<dyn ObjectStore>>> {
    match config.drivers.0.objects.get(uri) {
        Ok(ObjectDriver::Bucket(connect)) => connect(uri.clone(), writable).await.map(Some),
        _ => Ok(None),
    }
}

/// Returns the driver for replicas of zones that span sites, if this build has one.
pub(crate) fn site_stores(config: &Config) -> Option<Arc<dyn nexus_host::SiteStores>> {
    #[cfg(feature = "driver-raft")]
    if config.stores.metastore.scheme() == "redb" && !config.read_only {
        return Some(Arc::new(sites::Groups::new(config.clone())));
    }
    let _ = config;
    None
}

/// Creates the routing table for one composed root.
pub(crate) fn new_router() -> Arc<dyn VfsRouter> {
    Arc::new(MemoryRouter::new())
}
