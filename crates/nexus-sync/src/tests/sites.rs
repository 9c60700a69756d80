//! Whole sites on real zones in memory. They have no background tasks, so a test decides who pulls when.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use nexus_api::{ListConflicts, SiteConflict, ask};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_federation::mechanisms::{SiteId, SiteInfo, SiteLink};
use nexus_fs::{At, ListOptions, RemoveOptions, Session, Stores, WriteOptions, Zone, ZoneConfig};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{
    Clock, Context, Principal, PrincipalKind, Rights, SystemClock, SystemEntropy,
};
use nexus_services::identity::{KeyParts, Keys};
use nexus_services::sharing::SharingAuthorizer;
use nexus_testkit::metastore::{Call, WatchedMetastore, Watcher};
use nexus_tree::records::encode;
use parking_lot::Mutex;

use crate::messages::{Response, decode};
use crate::service::{Parts, Site};

pub(super) const HOUR: i64 = 3_600_000_000_000;

pub(super) type Tamper = fn(&mut Response);
type Rewrite = Box<dyn FnMut(Bytes) -> Bytes + Send>;

/// The clock and the disk of a site.
#[derive(Clone, Default)]
pub(super) struct Machine {
    pub skew: Arc<AtomicI64>,
    pub is_full: Arc<AtomicBool>,
}

impl Clock for Machine {
    fn now(&self) -> Timestamp {
        Timestamp(SystemClock.now().0 + self.skew.load(Relaxed))
    }
}

#[async_trait]
impl Watcher for Machine {
    async fn before(&self, call: Call<'_>) -> Result<()> {
        if !matches!(call, Call::Commit(_)) {
            return Ok(());
        }
        // Lets concurrent commits overtake each other.
        tokio::task::yield_now().await;
        match self.is_full.load(Relaxed) {
            true => Err(Error::limit("the disk is full; free some space")),
            false => Ok(()),
        }
    }
}

#[derive(Default)]
pub(super) struct Network {
    sites: Mutex<BTreeMap<SiteId, Weak<Site>>>,
    /// The number and the total size of the responses.
    pub calls: AtomicUsize,
    pub bytes: AtomicUsize,
    pub tamper: Mutex<Option<Tamper>>,
    /// Replaces each request and each response.
    pub rewrite: Mutex<Option<Rewrite>>,
}

struct Link(Arc<Network>, SiteId);

fn info(id: SiteId, here: SiteId) -> SiteInfo {
    SiteInfo {
        id,
        name: char::from(b'a' + id as u8).into(),
        is_here: id == here,
        is_witness: false,
    }
}

#[async_trait]
impl SiteLink for Link {
    fn zone(&self) -> &str {
        "team"
    }

    async fn sites(&self) -> Result<Vec<SiteInfo>> {
        Ok(self
            .0
            .sites
            .lock()
            .keys()
            .map(|id| info(*id, self.1))
            .collect())
    }

    async fn send(&self, to: SiteId, message: Bytes) -> Result<Bytes> {
        let site = self.0.sites.lock()[&to].upgrade().unwrap();
        let carry = |bytes| match &mut *self.0.rewrite.lock() {
            Some(rewrite) => rewrite(bytes),
            None => bytes,
        };
        // The link to a site without a URL carries no facts of an error.
        let bare = |error: Error| Error::new(error.kind(), error.message().to_owned());
        let mut answer = carry(site.answer(self.1, carry(message)).await.map_err(bare)?);
        if let Some(tamper) = *self.0.tamper.lock() {
            let mut response = decode(answer)?;
            tamper(&mut response);
            answer = encode(&response);
        }
        self.0.calls.fetch_add(1, Relaxed);
        self.0.bytes.fetch_add(answer.len(), Relaxed);
        Ok(answer)
    }
}

#[derive(nexus_macros::SendSync)]
pub(super) struct TestSite {
    id: SiteId,
    pub network: Arc<Network>,
    pub machine: Machine,
    pub parts: Parts,
    pub files: Session,
}

#[nexus_macros::declare_send]
impl TestSite {
    pub(super) async fn new(network: &Arc<Network>) -> Self {
        let (machine, authorizer) = (Machine::default(), Arc::new(SharingAuthorizer::new("team")));
        let clock = Arc::new(machine.clone());
        let stores = Stores {
            metastore: Arc::new(WatchedMetastore::new(
                Arc::new(MemoryMetastore::new()),
                machine.clone(),
            )),
            objects: Arc::new(MemoryObjectStore::new(clock.clone())),
        };
        let config = ZoneConfig {
            clock: clock.clone(),
            metadata_cache_bytes: 1 << 20,
            ..ZoneConfig::default()
        };
        let zone = Zone::open(stores, authorizer.clone(), config)
            .await
            .unwrap();
        let (settings, entropy) = (zone.settings(), Arc::new(SystemEntropy));
        let keys = KeyParts {
            zone: "team".into(),
            settings: settings.clone(),
            authorizer: authorizer.clone(),
            clock: clock.clone(),
            entropy: entropy.clone(),
        };
        let keys = Arc::new(Keys::open(keys).await.unwrap());
        let shares = authorizer
            .open(&*settings, zone.places(), keys, clock)
            .await
            .unwrap();
        let id = network.sites.lock().len() as u64;
        network.sites.lock().insert(id, Weak::new());
        let files = zone.session(Context::system());
        Self {
            id,
            network: network.clone(),
            machine,
            parts: Parts {
                zone,
                name: "team".into(),
                shares,
                entropy,
            },
            files,
        }
    }

    /// Enters eventual mode, or resumes it as after a restart.
    pub(super) async fn start(self) -> Running {
        let link: Arc<dyn SiteLink> = Arc::new(Link(self.network.clone(), self.id));
        let site = Site::open(&self.parts, tokio::sync::watch::channel(Some(link)).1, true)
            .await
            .unwrap()
            .unwrap();
        self.network
            .sites
            .lock()
            .insert(self.id, Arc::downgrade(&site));
        Running {
            stopped: self,
            site,
        }
    }

    pub(super) fn user(&self, id: &str) -> Session {
        let (kind, rights) = (PrincipalKind::User, Rights::ReadWrite);
        let who = Principal {
            kind,
            rights,
            id: id.into(),
            zone: "team".into(),
            ..Principal::system()
        };
        self.parts
            .zone
            .session(Context::new(Arc::new(who)))
            .acting_for(Some(id.into()), None)
    }

    pub(super) async fn write(&self, path: &str, text: &str) {
        write(&self.files, path, text).await.unwrap();
    }

    pub(super) async fn read(&self, path: &str) -> Option<String> {
        let file = self.files.read(path, At::Latest).await.ok()?;
        Some(String::from_utf8_lossy(&file.bytes).into_owned())
    }

    pub(super) async fn remove(&self, path: &str) -> Result<()> {
        self.files
            .remove(
                path,
                RemoveOptions {
                    recursive: true,
                    ..RemoveOptions::default()
                },
            )
            .await
            .map(drop)
    }
}

pub(super) async fn write(files: &Session, path: &str, text: &str) -> Result<()> {
    files
        .write(
            path,
            text.to_owned().into(),
            WriteOptions {
                parents: true,
                ..WriteOptions::default()
            },
        )
        .await
        .map(drop)
}

pub(super) struct Running {
    pub stopped: TestSite,
    pub site: Arc<Site>,
}

impl std::ops::Deref for Running {
    type Target = TestSite;

    fn deref(&self) -> &TestSite {
        &self.stopped
    }
}

impl Running {
    pub(super) async fn pull(&self, from: &Self) -> Result<bool> {
        self.site.pull(&info(from.id, self.id), false).await
    }

    pub(super) async fn conflicts(&self, files: &Session) -> Vec<SiteConflict> {
        self.site
            .conflicts(files, ask!(ListConflicts { path: "/".into() }))
            .await
            .unwrap()
            .conflicts
    }

    pub(super) async fn status(&self) -> String {
        format!("{:?}", self.site.status().await.unwrap())
    }

    /// Describes all that must be the same at every site.
    pub(super) async fn describe(&self) -> Vec<String> {
        let options = ListOptions {
            recursive: true,
            details: true,
            limit: 10_000,
            ..ListOptions::default()
        };
        let mut lines = Vec::new();
        for entry in self.files.list("/", options).await.unwrap().entries {
            let (path, stat) = (entry.path, entry.stat.unwrap());
            let metadata = self
                .site
                .store
                .view()
                .metadata_of(stat.ino.0)
                .await
                .unwrap();
            let roles = self
                .parts
                .shares
                .role_texts(self.files.context(), stat.ino.0)
                .await
                .unwrap();
            let content = stat.etag.map(|etag| (etag, stat.modified));
            lines.push(format!(
                "{path} {:?} {content:?} {:o} {} {metadata:?} {roles:?}",
                stat.kind, stat.mode, stat.owner
            ));
        }
        lines.extend(
            self.conflicts(&self.files)
                .await
                .iter()
                .map(|it| format!("conflict {} {}", it.path, it.etag)),
        );
        lines
    }

    pub(super) async fn verify(&self) {
        let reports: Vec<_> = self.files.verify().try_collect().await.unwrap();
        assert_eq!(reports.into_iter().find_map(|it| it.problem), None);
    }
}

pub(super) async fn sites<const N: usize>() -> [Running; N] {
    let (network, mut all) = (Arc::default(), Vec::new());
    for _ in 0..N {
        all.push(TestSite::new(&network).await.start().await);
    }
    all.try_into().ok().unwrap()
}

/// Lets sites exchange everything, and checks that they agree.
pub(super) async fn settle(sites: &[&Running]) {
    for round in 0.. {
        assert!(round < 20, "the sites do not come to rest");
        let mut is_busy = false;
        for to in sites {
            for from in sites.iter().filter(|it| it.id != to.id) {
                is_busy |= to.pull(from).await.unwrap();
            }
        }
        if !is_busy {
            break;
        }
    }
    let expected = sites[0].describe().await;
    for site in &sites[1..] {
        assert_eq!(site.describe().await, expected);
    }
}
