//! The stores of a node that does not run, for imports and restores.

use std::path::Path;
use std::sync::Arc;

use nexus_api::ROOT_ZONE;
use nexus_fs::{Zone, ZoneConfig};
use nexus_kernel::{Error, Freshness, KeyRange, Metastore, Result, Scan};
use nexus_service_api::{Clock, SystemClock, SystemEntropy};
use nexus_services::authorizer::KeyAuthorizer;
use nexus_services::identity::KeyParts;
use nexus_services::zones::{ListedZone, ZoneList};

use crate::config::Config;
use crate::data_folder::DataFolder;
use crate::drivers::{self, Database, Drivers, Opening};
use crate::{database, zone_places};

pub(crate) struct Offline {
    config: Config,
    database: Option<Database>,
    clock: Arc<dyn Clock>,
    folder: DataFolder,
}

impl Offline {
    pub(crate) async fn open(config: Config) -> Result<Self> {
        let folder = DataFolder::open(&config.data)?;
        database::check_folder(&config, folder.path())?;
        Ok(Self {
            database: database::take(&config).await?,
            clock: Arc::new(SystemClock),
            config,
            folder,
        })
    }

    /// Refuses settings with which nothing can be imported.
    pub(crate) fn check(config: &Config) -> Result<()> {
        drivers::check(config)?;
        match drivers::needs_data_folder(config) {
            true => Ok(()),
            false => Err(Error::invalid(
                "these stores forget what they hold when the import ends; name others",
            )),
        }
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The bucket that the contents of imported zones go to.
    pub(crate) fn bucket(&self) -> Option<String> {
        zone_places::bucket_of(&self.config).map(crate::StoreUri::unmasked)
    }

    /// Whether there is a root zone. This opens no bucket, which could take it over.
    pub(crate) async fn is_used(&self) -> Result<bool> {
        if self.database.is_some() {
            let root = self.root().await?;
            let is_used = has_zone(&*root.stores.metastore).await;
            return root.close().await.and(is_used);
        }
        let from = Opening {
            config: &self.config,
            folder: self.folder(),
            clock: &self.clock,
        };
        let (metastore, part) = from.metastore()?;
        let is_used = has_zone(&*metastore).await;
        drop(metastore);
        drivers::close(Vec::from_iter(part)).await.and(is_used)
    }

    pub(crate) fn has_folder_of(&self, zone: &ListedZone) -> bool {
        self.folder()
            .join(zone_places::FOLDER)
            .join(&zone.id)
            .exists()
    }

    pub(crate) async fn root(&self) -> Result<Drivers> {
        self.stores("", ROOT_ZONE, &self.config, self.folder())
            .await
    }

    /// Makes the stores of another zone if there are none.
    pub(crate) async fn zone(&self, zone: &ListedZone) -> Result<Drivers> {
        let config = zone_places::config_of(&self.config, &zone.id, zone.bucket.as_deref())?;
        let folder = self.folder().join(zone_places::FOLDER).join(&zone.id);
        zone_places::make_folder(Some(folder.clone())).await?;
        if let Some(database) = &self.database {
            database.zones.found(&zone.id).await?;
        }
        self.stores(&zone.id, &zone.name, &config, &folder).await
    }

    /// Changes the list of zones in the root zone.
    pub(crate) async fn change_list<T>(
        &self,
        change: impl AsyncFnOnce(&ZoneList) -> Result<T>,
    ) -> Result<T> {
        let change = async |parts: KeyParts| change(&ZoneList::open(parts).await?).await;
        self.change_root(change).await
    }

    /// Changes the rows of the root zone's services.
    pub(crate) async fn change_root<T>(
        &self,
        change: impl AsyncFnOnce(KeyParts) -> Result<T>,
    ) -> Result<T> {
        let (drivers, authorizer) = (self.root().await?, Arc::new(KeyAuthorizer::new(ROOT_ZONE)));
        let changed = async {
            let stores = drivers.stores.clone();
            let zone = Zone::open(stores, authorizer.clone(), ZoneConfig::default());
            let zone = Box::pin(zone).await?;
            let parts = KeyParts {
                zone: ROOT_ZONE.into(),
                settings: zone.settings(),
                authorizer,
                clock: Arc::clone(&self.clock),
                entropy: Arc::new(SystemEntropy),
            };
            let changed = change(parts).await;
            zone.close().await.and(changed)
        };
        let changed = changed.await;
        let closed = drivers.close().await;
        changed.and_then(|changed| closed.map(|()| changed))
    }

    async fn stores(
        &self,
        id: &str,
        name: &str,
        config: &Config,
        folder: &Path,
    ) -> Result<Drivers> {
        let among = self.database.as_ref().map(|database| &*database.zones);
        let from = Opening {
            config,
            folder,
            clock: &self.clock,
        };
        let opened = Box::pin(database::open_stores(among, id, name, &from)).await?;
        Ok(opened.0)
    }
}

/// False for a metastore that is empty, or has an unfinished import.
pub(crate) async fn has_zone(metastore: &dyn Metastore) -> Result<bool> {
    if metastore.restoring().await?.is_some() {
        return Ok(false);
    }
    let everything = KeyRange {
        start: vec![0].into(),
        end: vec![u8::MAX].into(),
    };
    let first = metastore.scan(Scan::forward(everything, 1), Freshness::Linearizable);
    Ok(!first.await?.entries.is_empty())
}
