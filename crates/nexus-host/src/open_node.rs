//! [`OpenNode`], which owns the open zones of a node and closes them in order.

use std::sync::Arc;

use nexus_app::member::MemberZones;
use nexus_app::{ASYNC, App, Services, SystemFiles, Zones};
use nexus_fs::Zone;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_placement::{Coordinator, RootFacts, Term};
use nexus_platform::data_folder::DataFolder;
use nexus_services::identity::Keys;
use nexus_services::rates::Rates;
use nexus_services::zones::{ListedZone, ZoneList};

use crate::backups::NodeBackups;
use crate::environment::Environment;
use crate::open_zone::OpenZone;
use crate::storage::open_bare;
use crate::zones::ZoneStores;

/// The root zone of a node, and the other zones as they are opened. The fields are dropped in this order.
pub struct OpenNode {
    others: Arc<ZoneStores>,
    root: OpenZone,
    /// Declared last, so that no other process opens the stores before they are closed.
    lock: Option<DataFolder>,
}

#[compile_once]
impl OpenNode {
    /// Opens the root zone. `lock` is held until the node is closed.
    pub async fn open(environment: Environment, lock: Option<DataFolder>) -> Result<Self> {
        Self::open_with(environment, lock, None).await
    }

    /// Opens the root zone. Without `rates`, requests are counted in a cache store that closes with
    /// the node.
    pub(crate) async fn open_with(
        environment: Environment,
        lock: Option<DataFolder>,
        rates: Option<Arc<Rates>>,
    ) -> Result<Self> {
        let mut stores = environment.storage.open(None).await?;
        let rates = match rates {
            Some(rates) => rates,
            None => {
                let (cache, driver) = environment.storage.drivers.open_cache().await?;
                stores.managed.extend(driver);
                Arc::new(Rates::new(environment.rate, cache))
            }
        };
        let root = OpenZone::open(stores, None, Arc::clone(&rates), &environment);
        let root = Box::pin(root).await?;
        let others = Arc::new(ZoneStores::new(environment, rates));
        Ok(Self { others, root, lock })
    }

    /// Returns the root zone.
    pub fn zone(&self) -> &Zone {
        &self.root.zone
    }

    /// Returns the files that the root zone shows under `/__sys__`.
    pub fn system_files(&self) -> Arc<SystemFiles> {
        Arc::clone(&self.others.environment.system_files)
    }

    /// Returns whether other zones are mounted in the root zone.
    pub fn has_mounts(&self) -> bool {
        self.root.federation.has_mounts()
    }

    /// Returns the API keys of the root zone.
    pub fn keys(&self) -> &Keys {
        &self.root.keys
    }

    /// Starts the root zone's services for the protocol front ends, including backups and routing
    /// to the other zones.
    pub async fn start_services(&mut self) -> Result<(App, Services)> {
        let (app, mut services, list) = Box::pin(self.start_root_services()).await?;
        let mut zones = Zones::new(list, self.others.clone(), Arc::clone(&self.others.rates));
        if let Some((_, groups)) = self.others.environment.storage.sites.clone() {
            let replicas = Arc::new(nexus_app::Replicas::new(groups));
            services.mechanisms.consensus = Some(replicas.clone());
            zones.replicas = Some(replicas);
        }
        services.zones = Some(Arc::new(zones));
        Ok((app, services))
    }

    /// Like [`start_services`](Self::start_services), for a term in which a cluster member leads the
    /// root zone.
    pub(crate) async fn start_coordinating(
        &mut self,
        member: &Arc<MemberZones>,
        term: u64,
    ) -> Result<(App, Services, Arc<Coordinator>)> {
        let (app, mut services, list) = Box::pin(self.start_root_services()).await?;
        let list = Arc::new(list);
        let listed = Arc::clone(&list);
        let term = Term {
            node: member.id,
            number: term,
            rows: Arc::clone(&self.root.stores.stores.metastore),
            root: RootFacts {
                is_copy: self.others.environment.is_copy(),
                origin: self.root.origin().await?.0,
                bucket: self.others.environment.storage.contents_store(),
            },
            listed: Box::new(move || listed.all()),
        };
        let zones = Zones::coordinated(list, Arc::clone(member), term).await?;
        let coordinator = zones.coordinator()?;
        if let Some(replicas) = member.replicas.clone() {
            services.mechanisms.consensus = Some(replicas);
        }
        (services.zones, services.member) = (Some(Arc::new(zones)), Some(Arc::clone(member)));
        Ok((app, services, coordinator))
    }

    async fn start_root_services(&mut self) -> Result<(App, Services, ZoneList)> {
        let (others, root) = (&self.others, &mut self.root);
        let (mut app, mut services) = root.start_services(&others.environment).await?;
        let backups = Box::pin(NodeBackups::open(Arc::clone(others), root)).await?;
        app.gauges = backups.status.beside(app.gauges);
        services.backups = Some(Arc::new(backups));
        let list = ZoneList::open(root.parts.clone()).await?;
        for zone in &others.environment.zones_with_own_copies {
            if list.find(zone).is_err() {
                tracing::warn!(zone, "`cluster.copies` names a zone that does not exist");
            }
        }
        Ok((app, services, list))
    }

    /// Removes the zones that have no folder from the list, as is needed after only the root zone
    /// was imported. Returns their names.
    pub async fn forget_absent_zones(&self) -> Result<Vec<String>> {
        let (list, mut names) = (ZoneList::open(self.root.parts.clone()).await?, Vec::new());
        for zone in list.all() {
            let folder = self.others.environment.storage.folder_of(Some(&zone));
            if !folder.is_some_and(|folder| folder.exists()) {
                list.forget(&zone).await?;
                names.push(zone.name.clone());
            }
        }
        Ok(names)
    }

    /// Returns the zones that are in async mode, after making them ready to be so in a cluster.
    pub async fn prepare_async_zones(&self) -> Result<Vec<Arc<ListedZone>>> {
        let (storage, mut found) = (&self.others.environment.storage, Vec::new());
        for listed in ZoneList::open(self.root.parts.clone()).await?.all() {
            if listed.destroyed || listed.is_shared() || listed.bucket.is_some() {
                continue;
            }
            let open = storage.backend.open(Some(&listed)).await?;
            let is_async = async {
                let zone = open_bare(&open.stores, &listed.name).await?;
                let is_async = zone.settings().get(ASYNC).await?.is_some();
                if is_async {
                    zone.raise_format_for_replicas().await?;
                }
                zone.close().await.map(|()| is_async)
            };
            let is_async = Box::pin(is_async).await;
            if open.close_after(is_async).await? {
                found.push(listed);
            }
        }
        Ok(found)
    }

    /// Closes everything, even if some steps fail. Returns the first error.
    pub async fn close(self) -> Result<()> {
        let closed = self.others.close().await;
        let closed = closed.and(self.root.close().await);
        drop((self.others, self.lock));
        closed
    }
}
