//! A cluster in memory in which each zone is a process of its own, with a follower. A process can be
//! killed before and after each commit and each call, and then loses the commits that it has not flushed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{BatchChanged, BatchStep, NewKey, Precondition, Quota};
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller, Dispatcher};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore, MemoryRouter};
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_kernel::{Commit, CommitObserver, Durability, Entry, Error, Metastore, Result, Txn};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_services::identity::{KeyParts, Keys};
use nexus_services::sharing::SharingAuthorizer;
use nexus_testkit::metastore::{Call, WatchedMetastore, Watcher};
use parking_lot::Mutex;

use crate::{BatchPart, Federation, Located, Node, Site};

pub(super) const ZONES: [&str; 4] = ["a", "b", "c", "root"];

/// The commits of a zone, and how many of them are durable.
#[derive(Clone, Default)]
pub(super) struct Disk(Vec<Txn>, usize);

/// Is called at each step, and returns how long that step is delayed.
pub(super) type AtStep = Box<dyn FnMut(&Arc<Cluster>) -> Duration + Send>;

#[derive(Default)]
pub(super) struct Cluster {
    pub disks: Mutex<BTreeMap<&'static str, Disk>>,
    pub at_step: Mutex<Option<AtStep>>,
    objects: Mutex<BTreeMap<&'static str, Arc<MemoryObjectStore>>>,
    running: Mutex<BTreeMap<&'static str, Running>>,
}

#[derive(Clone)]
pub(super) struct Running {
    pub site: Site,
    pub follower: Zone,
    process: Process,
}

#[derive(Clone)]
struct Process {
    name: &'static str,
    cluster: Weak<Cluster>,
    is_dead: Arc<AtomicBool>,
    replica: Arc<WatchedMetastore<Observed>>,
}

#[derive(Default)]
struct Observed(OnceLock<Arc<dyn CommitObserver>>);

impl Watcher for Observed {
    fn observed_by(&self, observer: &Arc<dyn CommitObserver>) {
        self.0.get_or_init(|| Arc::clone(observer));
    }
}

fn config() -> ZoneConfig {
    ZoneConfig {
        inline_bytes_max: 32,
        metadata_cache_bytes: 1 << 20,
        content_cache_bytes: 1 << 20,
        ..ZoneConfig::default()
    }
}

fn down() -> Error {
    Error::unavailable("the process is down")
}

impl Cluster {
    pub(super) fn zone(&self, name: &str) -> Result<Running> {
        self.running.lock().get(name).cloned().ok_or_else(down)
    }

    pub(super) fn kill(&self, name: &'static str) {
        if let Some(running) = self.running.lock().remove(name) {
            running.process.is_dead.store(true, Ordering::Relaxed);
            let mut disks = self.disks.lock();
            let Disk(commits, durable) = disks.entry(name).or_default();
            commits.truncate(*durable);
        }
    }

    /// Returns the number of flushed commits in all zones.
    pub(super) fn flushes(&self) -> usize {
        let disks = self.disks.lock();
        let commits = disks.values().flat_map(|disk| &disk.0);
        commits
            .filter(|txn| txn.durability == Durability::Sync)
            .count()
    }

    /// Starts the zones that are down.
    pub(super) async fn start_all(self: &Arc<Self>) {
        for name in ZONES {
            if self.zone(name).is_err() {
                Box::pin(self.start(name)).await.unwrap();
            }
        }
    }

    async fn start(self: &Arc<Self>, name: &'static str) -> Result<()> {
        let [rows, copy] = [(); 2].map(|()| Arc::new(MemoryMetastore::new()));
        let Disk(commits, _) = self.disks.lock().entry(name).or_default().clone();
        for txn in commits {
            assert_eq!(rows.commit(txn.clone()).await?, copy.commit(txn).await?);
        }
        let new = || Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)));
        let objects = Arc::clone(self.objects.lock().entry(name).or_insert_with(new));
        let stores = |metastore: Arc<dyn Metastore>| Stores {
            metastore,
            objects: objects.clone(),
        };
        let process = Process {
            name,
            cluster: Arc::downgrade(self),
            is_dead: Arc::default(),
            replica: Arc::new(WatchedMetastore::new(copy, Observed::default())),
        };
        let authorizer = Arc::new(SharingAuthorizer::new(name));
        let own = stores(Arc::new(WatchedMetastore::new(rows, process.clone())));
        let zone =
            Zone::open_metered(own, authorizer.clone(), config(), Some(Quota::default())).await?;
        let parts = KeyParts {
            zone: name.into(),
            settings: zone.settings(),
            authorizer: authorizer.clone(),
            clock: Arc::new(SystemClock),
            entropy: Arc::new(SystemEntropy),
        };
        let keys = Arc::new(Keys::open(parts.clone()).await?);
        let shares = authorizer
            .open(
                &*parts.settings,
                zone.places(),
                keys.clone(),
                Arc::new(SystemClock),
            )
            .await?;
        let follower = Zone::open_to_read(
            stores(process.replica.clone()),
            authorizer.clone(),
            config(),
        )
        .await?;
        let state = Federation::open(zone.clone(), &parts, shares, keys, || {
            Arc::new(MemoryRouter::new())
        })
        .await?;
        if zone.transactions().prepared().is_some() {
            zone.session(nexus_service_api::Context::system())
                .gc(false)
                .await?;
        }
        let site = Site::new(
            Arc::new(state),
            Arc::new(Writes(zone)),
            Arc::new(process.clone()),
        );
        tokio::spawn(site.resolve_parts());
        self.running.lock().insert(
            name,
            Running {
                site,
                follower,
                process,
            },
        );
        Ok(())
    }
}

impl Process {
    fn cluster(&self) -> Result<Arc<Cluster>> {
        let cluster = self
            .cluster
            .upgrade()
            .filter(|_| !self.is_dead.load(Ordering::Relaxed));
        cluster.ok_or_else(|| down().outcome_unknown())
    }

    async fn step(&self) -> Result<Arc<Cluster>> {
        let cluster = self.cluster()?;
        let delay = cluster
            .at_step
            .lock()
            .as_mut()
            .map(|at_step| at_step(&cluster));
        // Other tasks run until they have to wait.
        tokio::time::sleep(delay.unwrap_or_default() + Duration::from_millis(1)).await;
        self.cluster()
    }
}

#[async_trait]
impl Watcher for Process {
    async fn before(&self, call: Call<'_>) -> Result<()> {
        match call {
            Call::Commit(_) => self.step().await.map(drop),
            _ => self.cluster().map(drop),
        }
    }

    async fn after(&self, call: Call<'_>, _: &[Entry]) {
        let txn = match call {
            Call::Commit(txn) => Some(txn),
            Call::Sync => None,
            _ => return,
        };
        if let Ok(cluster) = self.cluster() {
            let mut disks = cluster.disks.lock();
            let Disk(commits, durable) = disks.entry(self.name).or_default();
            commits.extend(txn.cloned());
            if txn.is_none_or(|txn| txn.durability == Durability::Sync) {
                *durable = commits.len();
            }
        }
        let Some(txn) = txn else { return };
        let notify = self
            .replica
            .0
            .get()
            .and_then(|observer| observer.before(&txn.ops));
        match (self.replica.commit(txn.clone()).await.unwrap(), notify) {
            (Commit::Applied(revision), Some(notify)) => notify(Some(revision)),
            (Commit::Conflict { .. }, Some(notify)) => notify(None),
            (_, None) => {}
        }
        drop(self.step().await);
    }
}

#[async_trait]
impl Node for Process {
    async fn site(&self, _: &str) -> Result<Option<Site>> {
        unreachable!("no zone is split")
    }

    async fn locate(&self, _: &str) -> Result<Located> {
        Ok(Located::Elsewhere)
    }

    async fn call(&self, zone: &str, message: Bytes) -> Result<Bytes> {
        let callee = self.step().await?.zone(zone)?;
        let reply = callee.site.answer(message).await;
        self.step().await?;
        callee.process.cluster().and(reply)
    }

    fn downgrade(&self) -> crate::WeakSite {
        let this = self.clone();
        Box::new(move || Some(this.cluster().ok()?.zone(this.name).ok()?.site))
    }

    fn zone_names(&self) -> Vec<String> {
        ZONES[..3].iter().copied().map(String::from).collect()
    }

    async fn create_zone(&self, _: &str, _: Option<String>) -> Result<NewKey> {
        unreachable!("all zones exist")
    }

    async fn skip_revisions(&self, _: &str) -> Result<()> {
        unreachable!("no zone is split")
    }

    async fn destroy_zone(&self, _: &str) -> Result<()> {
        unreachable!("all zones stay")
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

/// Serves parts that consist of writes, as the node's operation table does.
struct Writes(Zone);

impl Dispatcher for Writes {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        let (part, mut files) = (
            request.into_inner::<BatchPart>(),
            self.0.session(caller.context.clone()),
        );
        if let Some(name) = &caller.idempotency {
            files = files.once(&name.key, &name.request);
        }
        let steps = Vec::from_iter(part.batch().steps.iter().cloned().map(|step| {
            let BatchStep::Write {
                path,
                content,
                options,
            } = step
            else {
                unreachable!("a transfer only writes")
            };
            let precondition = match options.precondition {
                Precondition::Etag(etag) => {
                    nexus_fs::Precondition::Etag(nexus_dispatch::expected_etag(&etag).unwrap())
                }
                _ => nexus_fs::Precondition::None,
            };
            let options = nexus_fs::WriteOptions {
                precondition,
                ..Default::default()
            };
            nexus_fs::BatchStep::Write {
                path,
                content,
                options,
            }
        }));
        Box::pin(async move {
            let changes = files.batch_part(steps, part.transfers, part.phase).await?;
            let changes = changes.map(|all| all.into_iter().map(Into::into).collect());
            Ok(AnyAnswer::new(
                changes.map(|changes| BatchChanged { changes }),
            ))
        })
    }
}
