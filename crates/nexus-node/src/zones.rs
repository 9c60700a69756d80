//! Where the zones beside the root zone are stored: each in a folder `zones/ID` of the data folder, and with a
//! bucket in one of the same name there.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_server::{App, Gate, Services, ZoneHost, Zones};
use nexus_services::zones::{ListedZone, ZoneList};
use tokio::sync::{Mutex, RwLock};
use tokio::task::JoinSet;

use crate::config::{Config, StoreUri};
use crate::database;
use crate::drivers::{self, Drivers, Opening, Replicated};
use crate::open_zone::{Environment, OpenZone};

/// The caches of such a zone may take this part of what those of the root zone may.
const CACHE_SHARE: u64 = 4;

pub(crate) const FOLDER: &str = "zones";

pub(crate) struct ZoneStores {
    cluster: Option<Arc<dyn Replicated>>,
    root: Config,
    /// None on a node in memory.
    folder: Option<PathBuf>,
    environment: Environment,
    /// By id.
    open: Mutex<HashMap<String, OpenZone>>,
    /// Shared by those who open one.
    is_closed: RwLock<bool>,
}

impl ZoneStores {
    pub(crate) fn new(
        root: &OpenZone,
        config: &Config,
        data: Option<&Path>,
        environment: &Environment,
        cluster: Option<Arc<dyn Replicated>>,
    ) -> Arc<Self> {
        let mut environment = environment.clone();
        environment.rates = Some(Arc::clone(&root.rates));
        Arc::new(Self {
            cluster,
            root: config.clone(),
            folder: data.map(|data| data.join(FOLDER)),
            environment,
            open: Mutex::default(),
            is_closed: RwLock::default(),
        })
    }

    /// Starts what the doors of the root zone need, with the way to the others.
    pub(crate) async fn start_services(
        self: &Arc<Self>,
        root: &mut OpenZone,
    ) -> Result<(App, Services)> {
        let (app, mut services) = root.start_services(&self.environment).await?;
        let list = ZoneList::open(root.parts.clone()).await?;
        for zone in self
            .root
            .member
            .zones_with_own_copies()
            .filter(|zone| list.find(zone).is_err())
        {
            tracing::warn!(zone, "`cluster.copies` names a zone that is not there");
        }
        services.zones = Some(Arc::new(Zones::new(
            list,
            self.clone(),
            Arc::clone(&root.rates),
        )));
        Ok((app, services))
    }

    /// Closes all, whatever fails; answers the first error.
    pub(crate) async fn close(&self) -> Result<()> {
        *self.is_closed.write().await = true;
        let open = std::mem::take(&mut *self.open.lock().await);
        let closing: JoinSet<_> = open.into_values().map(OpenZone::close).collect();
        closing.join_all().await.into_iter().collect()
    }

    fn folder_of(&self, zone: &ListedZone) -> Option<PathBuf> {
        Some(self.folder.as_ref()?.join(&zone.id))
    }

    fn config_of(&self, zone: &ListedZone) -> Result<Config> {
        config_of(&self.root, &zone.id, zone.bucket.as_deref())
    }

    async fn close_one(&self, zone: &ListedZone) {
        let open = self.open.lock().await.remove(&zone.id);
        if let Some(open) = open
            && let Err(error) = open.close().await
        {
            tracing::warn!(?error, zone = zone.name, "a zone did not close well");
        }
    }

    async fn open_stores(
        &self,
        zone: &ListedZone,
        config: &Config,
        folder: Option<&Path>,
    ) -> Result<(Drivers, Option<Arc<dyn Gate>>)> {
        let (folder, clock) = (folder.unwrap_or(Path::new("")), &self.environment.clock);
        match self.cluster {
            Some(_) => self.close_one(zone).await,
            None if self.folder.is_some() && !folder.is_dir() => return Err(missing(&zone.id)),
            None => {}
        }
        let from = Opening {
            config,
            folder,
            clock,
        };
        database::open_stores(self.cluster.as_deref(), &zone.id, &zone.name, &from).await
    }
}

pub(crate) fn missing(id: &str) -> Error {
    Error::unavailable("the folder of this zone is missing from `zones` in the data folder; put it back, or destroy the zone").with("folder", id)
}

/// The settings of a zone, from those of the root zone.
pub(crate) fn config_of(root: &Config, id: &str, bucket: Option<&str>) -> Result<Config> {
    let uri = |text: &str| text.parse::<StoreUri>().map_err(Error::corrupt);
    let mut config = root.clone();
    config.is_one_of_many = true;
    let stores = &mut config.stores;
    stores.metastore = uri(&format!("{}:", stores.metastore.scheme()))?;
    stores.objects = match bucket {
        Some(bucket) => {
            let (place, options) = bucket.split_at(bucket.find('?').unwrap_or(bucket.len()));
            uri(&format!(
                "{}/zones/{id}{options}",
                place.trim_end_matches('/')
            ))?
        }
        None if stores.objects.scheme() == "memory" => uri("memory:")?,
        None => uri("local:")?,
    };
    // A database holds the tables of one zone.
    config
        .record_store
        .take_if(|store| store.scheme() != "none");
    (config.objects_from, config.object_cache.folder) = (None, None);
    // Rates are counted in that of the root zone.
    config.cache_store = uri("none:")?;
    config.object_cache.bytes_max /= CACHE_SHARE;
    config.memory.metastore_bytes /= CACHE_SHARE;
    config.memory.metadata_bytes /= CACHE_SHARE;
    config.memory.content_bytes /= CACHE_SHARE;
    Ok(config)
}

/// Durably, and the folder above it.
pub(crate) async fn make_folder(folder: Option<PathBuf>) -> Result<()> {
    on_disk(folder, |folder| {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)?;
        let mut above = folder.ancestors().skip(1).take(2);
        above.try_for_each(|above| File::open(above)?.sync_all())
    })
    .await
}

pub(crate) async fn remove_folder(folder: PathBuf) -> Result<()> {
    on_disk(Some(folder).filter(|folder| folder.exists()), |folder| {
        fs::remove_dir_all(folder)
    })
    .await
}

#[async_trait]
impl ZoneHost for ZoneStores {
    fn bucket(&self) -> Option<String> {
        let store = &self.root.stores.objects;
        let is_bucket =
            !["local", "memory"].contains(&store.scheme()) && !drivers::is_database(store);
        is_bucket.then(|| store.unmasked())
    }

    async fn lay_out(&self, zone: &ListedZone) -> Result<()> {
        match &self.cluster {
            Some(cluster) => cluster.found(&zone.id).await,
            None => make_folder(self.folder_of(zone)).await,
        }
    }

    fn is_replicated(&self) -> bool {
        self.cluster.is_some()
    }

    async fn open(&self, zone: &ListedZone) -> Result<(App, Services)> {
        let (config, folder) = (self.config_of(zone)?, self.folder_of(zone));
        let is_closed = self.is_closed.read().await;
        if *is_closed {
            return Err(Error::unavailable(
                "the node is stopping; ask again when it is back",
            ));
        }
        let (folder, environment) = (folder.as_deref(), &self.environment);
        let (drivers, gate) = self.open_stores(zone, &config, folder).await?;
        let mut open = OpenZone::on(
            drivers,
            &zone.name,
            Some(zone.quota),
            &config,
            folder,
            environment,
        )
        .await?;
        let (app, mut services) = open.start_services(environment).await?;
        services.gate = gate;
        self.open.lock().await.insert(zone.id.clone(), open);
        Ok((app, services))
    }

    fn idle_max(&self) -> Option<Duration> {
        self.is_replicated().then_some(self.root.member.zone_idle)
    }

    async fn close_unused(&self, zone: &ListedZone) {
        self.close_one(zone).await;
    }

    async fn erase(&self, zone: &ListedZone) -> Result<()> {
        self.close_one(zone).await;
        if let Some(cluster) = &self.cluster {
            return cluster.erase(&zone.id).await;
        }
        if self
            .folder
            .as_ref()
            .is_some_and(|zones| zones.is_symlink() && !zones.exists())
        {
            return Err(Error::unavailable(
                "`zones` in the data folder leads nowhere, so nothing was erased; bring its disk back, and destroy the zone again",
            ));
        }
        // The folder goes last. Without one all is gone, or the list came in an archive and the bucket is another node's.
        let Some(folder) = self.folder_of(zone).filter(|folder| folder.exists()) else {
            return Ok(());
        };
        let from = Opening {
            config: &self.config_of(zone)?,
            folder: &folder,
            clock: &self.environment.clock,
        };
        drivers::erase_bucket(&from).await?;
        remove_folder(folder).await
    }
}

async fn on_disk(folder: Option<PathBuf>, work: fn(&Path) -> io::Result<()>) -> Result<()> {
    let done = tokio::task::spawn_blocking(move || folder.as_deref().map_or(Ok(()), work)).await;
    done.unwrap_or_else(|stopped| Err(stopped.into()))
        .map_err(|why| {
            Error::unavailable(
                "the folder of a zone cannot be made or removed; check the disk of the data folder",
            )
            .with("cause", why)
        })
}
