//! The backend of a single node: the stores that its settings name, in a folder for each zone.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use nexus_config::registry::{Location, ObjectDriver};
use nexus_config::stores::{bucket_of, config_of, is_database, needs_data_folder, record_store};
use nexus_config::{Config, StoreUri};
use nexus_host::{Backend, Capabilities, OpenStores};
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_platform::data_folder::{DataFolder, check_not_sqlite, claim_for_sqlite};
use nexus_platform::folders::{ZONES, make_folder, missing, remove_folder, zone_folder};
use nexus_services::zones::ListedZone;
use nexus_store_api::opened::{Opened, close};
use nexus_store_api::probe::has_rows;
use nexus_store_api::{CacheStore, RecordStore, guards};

use crate::bucket;
use crate::runtime::open_in_place;

pub struct Local(Config, Capabilities);

impl Local {
    pub fn new(config: &Config) -> Self {
        let (rows, objects) = (&config.stores.metastore, &config.stores.objects);
        let capabilities = Capabilities {
            is_durable: rows.scheme() != "memory" && objects.scheme() != "memory",
            is_shared: false,
            // The commands for a stopped node use this backend whatever the node is.
            owns_bucket: !is_database(rows) && !DataFolder::is_of_member(&config.data),
            uses_bucket: true,
        };
        Self(config.clone(), capabilities)
    }

    fn folder(&self, zone: &ListedZone) -> Option<PathBuf> {
        needs_data_folder(&self.0).then(|| zone_folder(&self.0.data, &zone.id))
    }
}

#[async_trait]
impl Backend for Local {
    fn capabilities(&self) -> Capabilities {
        self.1
    }

    async fn create(&self, zone: &ListedZone) -> Result<()> {
        match self.folder(zone) {
            Some(folder) => make_folder(&folder).await,
            None => Ok(()),
        }
    }

    async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores> {
        let Some(zone) = zone else {
            return StoreOpener::root(&self.0).stores().await;
        };
        let folder = &match self.folder(zone) {
            Some(folder) if !folder.is_dir() => return Err(missing(&zone.id)),
            folder => folder.unwrap_or_default(),
        };
        let config = &config_of(&self.0, &zone.id, zone.bucket.as_deref())?;
        if self.0.stores.objects.is_encrypted()
            && let Some(store) = bucket_of(config).filter(|store| !store.is_encrypted())
        {
            tracing::warn!(%store, "a zone is still in an unencrypted bucket; to move it, back it up and run `nexus zones restore --replace`");
        }
        StoreOpener { config, folder }.stores().await
    }

    fn may_be_staged(&self, zone: &ListedZone) -> bool {
        self.folder(zone).is_some_and(|it| it.is_dir())
    }

    async fn erase(&self, zone: &ListedZone, is_in_backup: bool) -> Result<()> {
        let (zones, Some(folder)) = (self.0.data.join(ZONES), &self.folder(zone)) else {
            return Ok(());
        };
        if zones.is_symlink() && !zones.exists() {
            return Err(Error::unavailable(
                "`zones` in the data folder is a broken symbolic link, so nothing was \
                 erased; reconnect its disk, and destroy the zone again",
            ));
        }
        // The folder is removed last. If it is missing, either everything is already erased, or the
        // list was imported from an archive and the bucket belongs to another node.
        if folder.exists() && !is_in_backup {
            let config = &config_of(&self.0, &zone.id, zone.bucket.as_deref())?;
            bucket::erase(&StoreOpener { config, folder }).await?;
        }
        remove_folder(folder).await
    }

    async fn has_root(&self) -> Result<bool> {
        let (metastore, driver) = StoreOpener::root(&self.0).metastore()?;
        let has_rows = has_rows(&*metastore).await;
        drop(metastore);
        close(Vec::from_iter(driver)).await?;
        Ok(has_rows? == Some(true))
    }
}

/// The settings and folder from which one zone's stores are opened. A store whose URI has no path
/// is placed in that folder.
pub struct StoreOpener<'a> {
    pub config: &'a Config,
    pub folder: &'a Path,
}

impl<'a> StoreOpener<'a> {
    pub fn root(config: &'a Config) -> Self {
        let folder = &config.data;
        Self { config, folder }
    }

    pub(crate) fn at(&self, uri: &'a StoreUri) -> Location<'a> {
        Location::new(uri, self.folder, self.config)
    }

    /// Opens the zone's stores. After an unclean shutdown, this blocks until recovery has finished.
    #[nexus_macros::compile_once]
    pub async fn stores(&self) -> Result<OpenStores> {
        let (rows, driver) = open_in_place(|| self.metastore())?;
        let (objects, others) = Box::pin(bucket::contents(self, &*rows)).await?;
        let managed = Vec::from_iter(driver.into_iter().chain(others));
        let (rows, objects) = match self.config.read_only {
            true => (
                guards::read_only_metastore(rows),
                guards::read_only_objects(objects),
            ),
            false => (guards::fenced(rows, &managed), objects),
        };
        let mut open = OpenStores::new(rows, objects, None);
        (open.managed, open.is_read_only) = (managed, self.config.read_only);
        Ok(open)
    }

    pub fn metastore(&self) -> Result<Opened<dyn Metastore>> {
        let at = self.at(&self.config.stores.metastore);
        match at.uri.scheme() {
            _ if self.config.is_one_of_many || !needs_data_folder(self.config) => {}
            "sqlite" => claim_for_sqlite(self.folder, &at.path_or("metastore.sqlite"))?,
            _ => check_not_sqlite(self.folder)?,
        }
        self.config.drivers.0.metastores.get(at.uri)?(at)
    }

    pub fn records(&self) -> Result<Option<Arc<dyn RecordStore>>> {
        let uri = &record_store(self.config);
        let open = || self.config.drivers.0.records.get(uri)?(self.at(uri));
        (uri.scheme() != "none").then(open).transpose()
    }

    pub async fn cache(&self) -> Result<Opened<dyn CacheStore>> {
        let uri = &self.config.cache_store;
        self.config.drivers.0.caches.get(uri)?(self.at(uri)).await
    }

    /// Opens an object store that is not a bucket.
    pub fn objects(&self, uri: &StoreUri) -> Result<Opened<dyn ObjectStore>> {
        match self.config.drivers.0.objects.get(uri)? {
            ObjectDriver::Local(open) => open(self.at(uri)),
            ObjectDriver::Bucket(_) => Err(self.config.drivers.0.objects.missing(uri)),
        }
    }
}
