//! A zone in memory, with its services.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::Quota;
use nexus_automation::{Automation, Ground};
use nexus_driver_memory::{MemoryCacheStore, MemoryMetastore, MemoryObjectStore};
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_kernel::{Error, Result};
use nexus_knowledge::Knowledge;
use nexus_server::{App, Figure, Gauges, Jobs, Limits, Sample, Services};
use nexus_service_api::{Clock, Entropy, HttpAnswer, HttpClient, HttpRequest, SystemClock, SystemEntropy};
use nexus_services::identity::{KeyParts, Keys, People};
use nexus_services::links::Links;
use nexus_services::rates::Rates;
use nexus_services::sharing::SharingAuthorizer;
use nexus_services::vault::{MasterKeys, Vault};
use nexus_store_api::{CacheStore, DerivedStore};
use tokio_util::sync::CancellationToken;

#[derive(Clone)]
pub struct OpenZone {
    pub app: App,
    pub services: Services,
    pub parts: KeyParts,
    /// Empty, except in the root zone.
    pub admin_key: String,
}

pub fn stores() -> Stores {
    Stores {
        metastore: Arc::new(MemoryMetastore::new()),
        objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
    }
}

pub fn rates() -> Arc<Rates> {
    Arc::new(Rates::new(None, Arc::new(MemoryCacheStore::new(1 << 20))))
}

impl OpenZone {
    pub async fn open(name: &str, quota: Option<Quota>) -> Result<Self> {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy);
        let authorizer = Arc::new(SharingAuthorizer::new(name));
        let zone = Zone::open_metered(stores(), authorizer.clone(), ZoneConfig::default(), quota).await?;
        let parts = KeyParts {
            zone: name.into(),
            settings: zone.settings(),
            authorizer: authorizer.clone(),
            clock: clock.clone(),
            entropy: entropy.clone(),
        };
        let keys = Keys::open(parts.clone()).await?.limited_by(rates());
        let admin_key = match name {
            nexus_api::ROOT_ZONE => keys.bootstrap().await?.expect("the zone is new").secret,
            _ => String::new(),
        };
        let shares = authorizer.open(&*parts.settings, zone.places(), Arc::new(keys.clone()), clock.clone()).await?;
        let vault = Arc::new(Vault::open(parts.clone(), MasterKeys::default()).await?);
        let people = People::new(keys.clone(), None)?;

        // No document is parsed here, so the parser is never started.
        let mut means = nexus_knowledge::Means::new("nexus-node".into(), 16 << 20, entropy.clone());
        means.skipped.push("/tmp".into());
        let knowledge = Arc::new(Knowledge::new(&zone, means, None::<Arc<dyn DerivedStore>>));
        let ground = Ground {
            zone: zone.clone(),
            name: name.into(),
            people: people.clone(),
            vault: vault.clone(),
            knowledge: Some(knowledge.clone()),
            means: nexus_automation::Means::new(Arc::new(Offline), clock.clone(), entropy.clone()),
        };

        let mut services = Services::default();
        services.automation = Some(Arc::new(Automation::open(ground).await?));
        services.jobs = Some(Arc::new(Jobs::open(zone.clone(), None, clock.clone(), entropy.clone()).await?));
        services.links = Some(Arc::new(Links::open(people.clone(), shares.clone()).await?));
        services.knowledge = Some(knowledge);
        services.people = Some(people);
        services.shares = Some(shares);
        services.vault = Some(vault);
        let app = App {
            zone,
            zone_id: name.into(),
            keys: Arc::new(keys),
            clock,
            entropy,
            gauges: Arc::new(Uptime),
            limits: Limits::default(),
            closing: CancellationToken::new(),
        };
        Ok(Self { app, services, parts, admin_key })
    }

    pub async fn close(self) -> Result<()> {
        self.services.automation.expect("it was set").close().await;
        self.services.jobs.expect("it was set").close().await;
        self.services.knowledge.expect("it was set").close().await;
        self.app.zone.close().await
    }
}

struct Uptime;

impl Gauges for Uptime {
    fn sample(&self) -> Vec<Sample> {
        vec![Sample { name: "host_up", help: "Whether the host runs", figure: Figure::Gauge(1.0) }]
    }
}

/// Workflows and webhooks of this host may not use the network.
struct Offline;

#[async_trait]
impl HttpClient for Offline {
    fn check(&self, url: &str) -> Result<()> {
        Err(Error::denied("this host is offline").with("url", url))
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpAnswer> {
        Err(Error::denied("this host is offline").with("url", request.url))
    }
}

pub async fn cache() {
    let cache: Arc<dyn CacheStore> = Arc::new(MemoryCacheStore::new(1 << 20));
    let minute = Duration::from_secs(60);
    assert!(nexus_store_api::cache_fits("greeting", b"hello"));
    assert!(cache.set("greeting", Bytes::from("hello"), minute).await);
    assert!(!cache.compare_and_set("greeting", None, Bytes::from("bye"), minute).await);
    assert_eq!(cache.get("greeting").await, Some(Bytes::from("hello")));
    assert_eq!(cache.add("visits", 2, minute).await, Some(2));
}
