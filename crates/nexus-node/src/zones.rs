//! Opens, imports and erases the stores of the zones beside the root zone.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::RestoreReport;
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_kernel::{ByteStream, Error, Kind, Result};
use nexus_server::{App, Gate, Services, ZoneHost, Zones};
use nexus_service_api::Clock;
use nexus_services::authorizer::KeyAuthorizer;
use nexus_services::identity::InForce;
use nexus_services::zones::{ListedZone, ZoneList};
use tokio::sync::{Mutex, RwLock};
use tokio::task::JoinSet;

use crate::backups::{self, NodeBackups, OwnBucket};
use crate::config::{Config, StoreUri};
use crate::database;
use crate::drivers::{self, Drivers, Opening, Owner, Replicated};
use crate::open_zone::{Environment, OpenZone};
use crate::zone_places::{FOLDER, bucket_of, config_of, make_folder, missing, remove_folder};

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
        let (mut app, mut services) = root.start_services(&self.environment).await?;
        let backups = Box::pin(NodeBackups::open(Arc::clone(self), root)).await?;
        app.gauges = backups.status.beside(app.gauges);
        services.backups = Some(Arc::new(backups));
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

    /// That of the root zone.
    pub(crate) fn config(&self) -> &Config {
        &self.root
    }

    /// The data folder; none on a node in memory, and on a follower.
    pub(crate) fn data(&self) -> Option<&Path> {
        self.folder.as_deref()?.parent()
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.environment.clock
    }

    pub(crate) fn own_bucket(&self) -> Option<&Arc<OwnBucket>> {
        self.environment.own_bucket.as_ref()
    }

    /// Of the zones that are open.
    pub(crate) async fn owners(&self) -> Vec<Owner> {
        let open = self.open.lock().await;
        open.values().map(OpenZone::owner).collect()
    }

    /// The contents of such a zone are removed with the last backup that refers to them.
    async fn is_in_a_backup(&self, zone: &ListedZone) -> Result<bool> {
        match self.own_bucket().filter(|_| zone.bucket.is_some()) {
            Some(own) => own.refers_to(&zone.id).await,
            None => Ok(false),
        }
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

#[async_trait]
impl ZoneHost for ZoneStores {
    fn bucket(&self) -> Option<String> {
        bucket_of(&self.root).map(StoreUri::unmasked)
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

    async fn import(
        &self,
        staged: &ListedZone,
        name: &str,
        archive: ByteStream,
        replaced: Option<&Zone>,
    ) -> Result<RestoreReport> {
        let stores = [&self.root.stores.metastore, &self.root.stores.objects];
        let is_durable = stores.iter().all(|store| store.scheme() != "memory");
        let Some(folder) = self.folder_of(staged).filter(|_| is_durable) else {
            return Err(Error::unsupported(
                "this node keeps its zones in memory, and cannot restore one; use a node with a data folder",
            ));
        };
        let from = Opening {
            config: &self.config_of(staged)?,
            folder: &folder,
            clock: &self.environment.clock,
        };
        let drivers = match &self.cluster {
            Some(cluster) => cluster.stage(&staged.id, name, &from).await?,
            None => {
                make_folder(Some(folder.clone())).await?;
                drivers::open(from.config, from.folder, from.clock).await?
            }
        };
        let report = async {
            let report = backups::import(&drivers.stores, name, archive).await?;
            if let Some(replaced) = replaced {
                keep_revocations(replaced, &drivers.stores, name, self.clock()).await?;
            }
            Ok::<_, Error>(report)
        };
        let report = Box::pin(report).await;
        let closed = drivers.close().await;
        report.and_then(|report| closed.map(|()| report))
    }

    async fn replicate(&self, staged: &ListedZone) -> Result<()> {
        match &self.cluster {
            Some(cluster) => cluster.replicate(&staged.id).await,
            None => Ok(()),
        }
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
        if !self.is_in_a_backup(zone).await? {
            drivers::erase_bucket(&from).await?;
        }
        remove_folder(folder).await
    }
}

/// Runs before the restored stores are served, so that no crash brings a revoked key back.
async fn keep_revocations(
    replaced: &Zone,
    restored: &Stores,
    name: &str,
    clock: &dyn Clock,
) -> Result<()> {
    let in_force = match InForce::read(&replaced.settings()).await {
        Ok(in_force) => in_force,
        // Such damage is a reason to restore.
        Err(error) if error.kind() == Kind::Corrupt => {
            tracing::warn!(%error, zone = name, "the zone is damaged, so its revocations are not kept");
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    let authorizer = Arc::new(KeyAuthorizer::new(name));
    let zone = Zone::open(restored.clone(), authorizer, ZoneConfig::default());
    let zone = Box::pin(zone).await?;
    let revoked = in_force.revoke_others(&zone.settings(), clock.now()).await;
    zone.close().await.and(revoked)
}
