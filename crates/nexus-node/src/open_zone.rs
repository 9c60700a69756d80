//! One zone with its stores and services.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use nexus_api::{Quota, ROOT_ZONE};
use nexus_automation::{Automation, Ground, Hooks};
use nexus_fs::{Zone, ZoneConfig};
use nexus_kernel::Result;
use nexus_knowledge::{Knowledge, Means};
use nexus_server::{App, Jobs, Limits, Services, SystemFiles, Watching};
use nexus_service_api::{Clock, Entropy, IdentityProvider, SystemClock, SystemEntropy};
use nexus_services::audit::Audit;
use nexus_services::authorizer::KeyAuthorizer;
use nexus_services::identity::{KeyParts, Keys, People};
use nexus_services::links::Links;
use nexus_services::rates::Rates;
use nexus_services::records::Records;
use nexus_services::sharing::{self, Shares, SharingAuthorizer};
use nexus_services::vault::{MasterKeys, Vault};
use tokio_util::sync::CancellationToken;

use crate::backups::OwnBucket;
use crate::config::Config;
use crate::drivers::{self, Drivers, Mounts};
use crate::system_files;

/// What all zones of a node have in common.
#[derive(Clone)]
pub(crate) struct Environment {
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// None until the root zone has opened the cache store.
    pub rates: Option<Arc<Rates>>,
    /// Where the scheduled backups are.
    pub own_bucket: Option<Arc<OwnBucket>>,
    masters: MasterKeys,
    means: Option<Means>,
    automation: nexus_automation::Means,
    provider: Option<Arc<dyn IdentityProvider>>,
    public_url: Option<String>,
    origins: Vec<String>,
    watching: Watching,
    system_files: Arc<SystemFiles>,
}

impl Environment {
    /// Reads the secrets that the configuration names.
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let masters = config
            .master_key
            .as_ref()
            .map(|source| source.read()?.parse());
        let provider = config
            .provider
            .as_ref()
            .map(|given| drivers::provider(given, &clock));
        let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy);
        let means = drivers::knowledge::means(config, Arc::clone(&entropy))?;
        let mut automation = drivers::automation::means(config, &clock, &entropy)?;
        automation.model.clone_from(&means.model);
        let mut watching = Watching::default();
        watching.slow = config.observing.slow;
        watching.tracer = drivers::traces::tracer(config)?;
        let system_files = system_files::of(config, drivers::FEATURES, &clock, entropy.id());
        Ok(Self {
            means: (config.search.memory_bytes > 0).then_some(means),
            automation,
            entropy,
            rates: None,
            own_bucket: OwnBucket::of(config),
            masters: masters.transpose()?.unwrap_or_default(),
            provider: provider.transpose()?,
            public_url: config.public_url.clone(),
            origins: config.origins.clone(),
            watching,
            system_files: Arc::new(system_files),
            clock,
        })
    }
}

/// Dropped in this order.
pub(crate) struct OpenZone {
    /// None where the zone is only read.
    automation: Option<Arc<Automation>>,
    people: People,
    jobs: Option<Arc<Jobs>>,
    knowledge: Option<Arc<Knowledge>>,
    indexes_at_start: bool,
    shares: Arc<Shares>,
    vault: Arc<Vault>,
    pub keys: Keys,
    /// What its services stand on.
    pub parts: KeyParts,
    pub rates: Arc<Rates>,
    pub zone: Zone,
    drivers: Drivers,
    /// For the trail of refusals, of which a follower keeps none.
    folder: Option<PathBuf>,
}

impl OpenZone {
    /// The trail of refusals lies in `folder`.
    pub(crate) async fn on(
        drivers: Drivers,
        name: &str,
        quota: Option<Quota>,
        config: &Config,
        folder: Option<&Path>,
        environment: &Environment,
    ) -> Result<Self> {
        let authorizer = SharingAuthorizer::new(name);
        let authorizer = Arc::new(authorizer.with_private_directories(config.private_directories));
        let zone_config = zone_config(config, environment);
        let (stores, policy) = (drivers.stores.clone(), authorizer.clone());
        let zone = match drivers.are_followed {
            true => Zone::open_to_read(stores, policy, zone_config).await?,
            false => Zone::open_metered(stores, policy, zone_config, quota).await?,
        };
        if let Some(own) = &environment.own_bucket {
            zone.retain_contents(own.retained_of(name))?;
        }
        let parts = KeyParts {
            zone: name.into(),
            settings: zone.settings(),
            authorizer: authorizer.clone(),
            clock: Arc::clone(&environment.clock),
            entropy: Arc::clone(&environment.entropy),
        };
        let vault = Arc::new(Vault::open(parts.clone(), environment.masters.clone()).await?);
        let mounts = Mounts {
            allowed: config.mountable.clone(),
            vault: Arc::downgrade(&vault),
            is_root: name == ROOT_ZONE,
        };
        if !drivers.are_followed {
            zone.serve_external(Arc::new(mounts)).await?;
        }
        let rates = environment.rates.clone();
        let rates =
            rates.unwrap_or_else(|| Arc::new(Rates::new(config.rate, Arc::clone(&drivers.cache))));
        let keys = Keys::open(parts.clone())
            .await?
            .limited_by(Arc::clone(&rates));
        let clock = Arc::clone(&parts.clock);
        let shares = authorizer.open(
            &*parts.settings,
            zone.places(),
            Arc::new(keys.clone()),
            clock,
        );
        let folder = folder.filter(|_| !drivers.are_followed).map(Path::to_owned);
        let store = folder
            .as_deref()
            .and_then(|folder| drivers::derived_store(config, folder));
        let means = environment.means.clone().filter(|_| !drivers.are_followed);
        let mut open = Self {
            automation: None,
            people: People::new(keys.clone(), environment.provider.clone())?,
            jobs: None,
            knowledge: means.map(|means| Arc::new(Knowledge::new(&zone, means, store))),
            indexes_at_start: config.search.at_start && name == ROOT_ZONE,
            shares: shares.await?,
            vault,
            keys,
            parts,
            rates,
            zone,
            drivers,
            folder,
        };
        Box::pin(open.open_automation(environment)).await?;
        Ok(open)
    }

    /// Before any door or mount, so that nothing gets past a hook.
    async fn open_automation(&mut self, environment: &Environment) -> Result<()> {
        if self.drivers.are_followed {
            return Hooks::check_none_reads(&self.zone).await;
        }
        let ground = Ground {
            zone: self.zone.clone(),
            name: self.parts.zone.clone(),
            people: self.people.clone(),
            vault: Arc::clone(&self.vault),
            knowledge: self.knowledge.clone(),
            means: environment.automation.clone(),
        };
        self.automation = Some(Arc::new(Automation::open(ground).await?));
        self.drivers.carry(environment.automation.counts.clone());
        Ok(())
    }

    /// Starts what only a zone with doors needs.
    pub(crate) async fn start_services(
        &mut self,
        environment: &Environment,
    ) -> Result<(App, Services)> {
        let by_key = Arc::new(KeyAuthorizer::new(&self.parts.zone));
        let people = self.people.clone();
        let mut services = Services::default();
        services.links = Some(Arc::new(
            Links::open(people.clone(), Arc::clone(&self.shares)).await?,
        ));
        services.people = Some(people);
        services.automation.clone_from(&self.automation);
        services.knowledge.clone_from(&self.knowledge);
        if let Some(knowledge) = self.knowledge.as_ref().filter(|_| self.indexes_at_start) {
            knowledge.start()?;
        }
        services.shares = Some(Arc::clone(&self.shares));
        services.vault = Some(Arc::clone(&self.vault));
        services.audit = self
            .folder
            .clone()
            .map(|folder| Arc::new(Audit::new(folder, by_key.clone())));
        services.public_url.clone_from(&environment.public_url);
        services.origins.clone_from(&environment.origins);
        services.watching = environment.watching.clone();
        if self.parts.zone == ROOT_ZONE {
            services.system_files = Some(Arc::clone(&environment.system_files));
        }
        if let Some(store) = self.drivers.records.take() {
            let source = self.zone.record_source(&[sharing::TABLE]);
            let records = Arc::new(Records::start(source, store, by_key));
            self.drivers.carry(records.clone());
            services.records = Some(records);
        }
        if !self.drivers.are_followed {
            let KeyParts { clock, entropy, .. } = self.parts.clone();
            let jobs = Jobs::open(self.zone.clone(), services.records.clone(), clock, entropy);
            self.jobs = Some(Arc::new(jobs.await?));
            services.jobs.clone_from(&self.jobs);
        }
        let app = App {
            zone: self.zone.clone(),
            zone_id: self.parts.zone.clone(),
            keys: Arc::new(self.keys.clone()),
            clock: Arc::clone(&environment.clock),
            entropy: Arc::clone(&environment.entropy),
            gauges: Arc::new(self.drivers.figures()),
            limits: Limits::default(),
            closing: CancellationToken::new(),
        };
        Ok((app, services))
    }

    pub(crate) fn owner(&self) -> drivers::Owner {
        self.drivers.owner()
    }

    /// Everything is closed, whatever fails on the way; the first error is returned.
    pub(crate) async fn close(self) -> Result<()> {
        if let Some(automation) = self.automation {
            automation.close().await;
        }
        if let Some(jobs) = self.jobs {
            jobs.close().await;
        }
        if let Some(knowledge) = self.knowledge {
            knowledge.close().await;
        }
        let closed = self.zone.close().await;
        drop((
            self.people,
            self.shares,
            self.vault,
            self.keys,
            self.parts,
            self.rates,
            self.zone,
        ));
        closed.and(self.drivers.close().await)
    }
}

fn zone_config(config: &Config, environment: &Environment) -> ZoneConfig {
    ZoneConfig {
        clock: Arc::clone(&environment.clock),
        hash: config.content.hash,
        inline_bytes_max: config.content.inline_bytes_max,
        metadata_cache_bytes: config.memory.metadata_bytes,
        content_cache_bytes: config.memory.content_bytes,
        draft_bytes_max: config.handles.draft_bytes_max,
        draft_age_max: config.handles.draft_age_max,
        feeds_max: config.feeds_max,
        retention_every: config.retention_every,
        ..ZoneConfig::default()
    }
}
