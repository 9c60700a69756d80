//! A node whose zones are in memory, and which can crash at a chosen commit.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{NewKey, ROOT_ZONE};
use nexus_client::Client;
use nexus_dispatch::{Answering, AnyRequest, Caller, Dispatcher};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore, MemoryRouter};
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_kernel::{Error, Result};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_services::identity::{KeyParts, Keys};
use nexus_services::sharing::SharingAuthorizer;
use nexus_testkit::metastore::{Call, WatchedMetastore, Watcher};
use parking_lot::Mutex;

use super::network::Network;
use crate::{Federation, Located, Node, Site};

/// The stores of each zone, which survive a crash.
pub(super) type Disk = Arc<Mutex<BTreeMap<String, Stores>>>;

/// The number of durable steps that still succeed. After them, the node changes nothing.
#[derive(Clone)]
struct Fuse(Arc<AtomicI64>);

impl Fuse {
    fn step(&self) -> Result<()> {
        match self.0.fetch_sub(1, Ordering::AcqRel) {
            1.. => Ok(()),
            _ => Err(Error::unavailable("the node has crashed")),
        }
    }
}

#[async_trait]
impl Watcher for Fuse {
    async fn before(&self, call: Call<'_>) -> Result<()> {
        // Lets the steps of concurrent operations interleave.
        tokio::task::yield_now().await;
        match call {
            Call::Commit(_) => self.step(),
            _ => Ok(()),
        }
    }
}

/// Refuses every request that reaches a zone, and records its caller.
#[derive(Default)]
pub(super) struct Callers(pub Mutex<Vec<Caller>>);

impl Dispatcher for Callers {
    fn dispatch<'a>(&'a self, caller: &'a Caller, _: AnyRequest) -> Answering<'a> {
        self.0.lock().push(caller.clone());
        Box::pin(async { Err(Error::unsupported("the model serves no files")) })
    }
}

pub(super) struct ModelNode {
    pub network: Network,
    pub callers: Arc<Callers>,
    /// Whether another node has become the leader, without the knowledge of this one.
    pub is_deposed: AtomicBool,
    disk: Disk,
    fuse: Fuse,
    open: tokio::sync::Mutex<BTreeMap<String, Arc<Federation>>>,
    this: Weak<Self>,
}

impl ModelNode {
    pub(super) async fn start(disk: &Disk) -> Arc<Self> {
        disk.lock()
            .entry(ROOT_ZONE.to_owned())
            .or_insert_with(empty_stores);
        let node = Arc::new_cyclic(|this| Self {
            network: Network::default(),
            callers: Arc::default(),
            is_deposed: AtomicBool::new(false),
            disk: Arc::clone(disk),
            fuse: Fuse(Arc::new(AtomicI64::new(i64::MAX))),
            open: Default::default(),
            this: Weak::clone(this),
        });
        for name in node.all_names() {
            node.zone(&name).await;
        }
        node
    }

    pub(super) fn all_names(&self) -> Vec<String> {
        self.disk.lock().keys().cloned().collect()
    }

    pub(super) async fn zone(&self, name: &str) -> Site {
        self.site(name)
            .await
            .unwrap()
            .unwrap_or_else(|| panic!("{name} was destroyed"))
    }

    pub(super) fn crash_after(&self, steps: i64) {
        self.fuse.0.store(steps, Ordering::Release);
    }

    /// Stops the node, and returns whether it had crashed before.
    pub(super) fn kill(&self) -> bool {
        self.fuse.0.swap(-1, Ordering::AcqRel) < 0
    }

    async fn open_zone(&self, name: &str, mut stores: Stores) -> Result<(Federation, Keys)> {
        stores.metastore = Arc::new(WatchedMetastore::new(stores.metastore, self.fuse.clone()));
        let authorizer = Arc::new(SharingAuthorizer::new(name));
        let zone = Zone::open(stores, authorizer.clone(), ZoneConfig::default()).await?;
        let parts = KeyParts {
            zone: name.into(),
            settings: zone.settings(),
            authorizer: authorizer.clone(),
            clock: Arc::new(SystemClock),
            entropy: Arc::new(SystemEntropy),
        };
        let keys = Keys::open(parts.clone()).await?;
        let (service, clock) = (Arc::new(keys.clone()), Arc::clone(&parts.clock));
        let shares = authorizer
            .open(&*parts.settings, zone.places(), service.clone(), clock)
            .await?;
        let state = Federation::open(zone, &parts, shares, service, || {
            Arc::new(MemoryRouter::new())
        });
        Ok((state.await?, keys))
    }
}

fn empty_stores() -> Stores {
    Stores {
        metastore: Arc::new(MemoryMetastore::new()),
        objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
    }
}

#[async_trait]
impl Node for ModelNode {
    async fn site(&self, name: &str) -> Result<Option<Site>> {
        let mut open = self.open.lock().await;
        let Some(stores) = self.disk.lock().get(name).cloned() else {
            return Ok(None);
        };
        if !open.contains_key(name) {
            let (state, _) = self.open_zone(name, stores).await?;
            open.insert(name.to_owned(), Arc::new(state));
        }
        let node = self.this.upgrade().unwrap();
        Ok(Some(Site::new(
            Arc::clone(&open[name]),
            self.callers.clone(),
            node,
        )))
    }

    async fn locate(&self, name: &str) -> Result<Located> {
        Ok(match self.site(name).await? {
            None => Located::Missing,
            Some(_) if self.network.is_elsewhere() => Located::Elsewhere,
            Some(site) => Located::Here(site),
        })
    }

    async fn confirm_since(&self, _: tokio::time::Instant) -> Result<()> {
        match self.is_deposed.load(Ordering::Acquire) {
            true => Err(Error::unavailable("the node no longer leads")),
            false => Ok(()),
        }
    }

    async fn call(&self, zone: &str, message: Bytes) -> Result<Bytes> {
        let (node, zone) = (self.this.upgrade().unwrap(), zone.to_owned());
        let site = async move {
            node.site(&zone)
                .await?
                .ok_or_else(|| crate::site::no_such_zone(&zone))
        };
        self.network.deliver(site, message).await
    }

    fn client(&self, _: &str) -> Result<Client> {
        Err(match self.network.has_members() {
            true => Error::unavailable("the model has no gRPC server"),
            false => Error::unsupported("there is one node"),
        })
    }

    fn zone_names(&self) -> Vec<String> {
        self.all_names()
            .into_iter()
            .filter(|name| name != ROOT_ZONE)
            .collect()
    }

    async fn create_zone(&self, name: &str, _: Option<String>) -> Result<NewKey> {
        let mut open = self.open.lock().await;
        if self.disk.lock().contains_key(name) {
            return Err(Error::already_exists("the zone exists"));
        }
        self.fuse.step()?;
        let stores = empty_stores();
        self.disk.lock().insert(name.to_owned(), stores.clone());
        let (state, keys) = self.open_zone(name, stores).await?;
        open.insert(name.to_owned(), Arc::new(state));
        let made = keys.bootstrap().await?.unwrap();
        Ok(NewKey {
            key: made.info,
            secret: made.secret,
        })
    }

    async fn skip_revisions(&self, _: &str) -> Result<()> {
        unreachable!("the model's zones have few revisions")
    }

    async fn destroy_zone(&self, name: &str) -> Result<()> {
        let remove = async {
            let mut open = self.open.lock().await;
            self.fuse.step()?;
            open.remove(name);
            self.disk.lock().remove(name);
            Ok(())
        };
        self.zone(ROOT_ZONE)
            .await
            .destroy_unreferenced(name, remove)
            .await
    }

    fn admit(&self) -> Result<()> {
        Ok(())
    }

    fn public_url(&self) -> Option<String> {
        None
    }

    fn fingerprint(&self) -> Option<String> {
        None
    }
}
