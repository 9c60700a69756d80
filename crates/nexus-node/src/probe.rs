//! Tests the stores of a configuration for `nexus-node config check`. The test creates no zone, and
//! is safe while a node is using the stores.

use nexus_backends::{StoreOpener, bucket, database};
use nexus_config::stores::{is_database, needs_data_folder, record_store};
use nexus_config::{Config, StoreUri};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_platform::probe::lock_folder;
use nexus_store_api::probe::{self, Probed};

use crate::drivers;
use crate::node::Node;

/// The result of testing one store.
#[derive(Debug)]
#[non_exhaustive]
pub struct Probe {
    /// The name of the setting that configures the store.
    pub setting: &'static str,
    /// The store's URI.
    pub store: StoreUri,
    /// The outcome of the test, or the error that occurred.
    pub outcome: Result<Probed>,
}

#[compile_once]
impl Node {
    /// Opens each store in `config` and measures one round trip to it.
    ///
    /// # Errors
    ///
    /// Returns an error if a driver is not in this build, the TLS files are invalid or the data
    /// folder is unusable.
    pub async fn probe(config: &Config) -> Result<Vec<Probe>> {
        let config = &drivers::checked(config)?;
        drivers::shared_records(config)?;
        crate::tls::check(config)?;
        drivers::traces::tracer(config)?;
        let folder = lock_folder(&config.data, needs_data_folder(config))?;
        let trial = Prober {
            from: StoreOpener::root(config),
            left_alone: folder.as_ref().err().copied(),
        };
        let mut probes = Vec::new();
        let mut add = |setting, store: &StoreUri, outcome| {
            probes.push(Probe {
                setting,
                store: store.clone(),
                outcome,
            });
        };
        let (objects, records) = (&config.stores.objects, record_store(config));
        add(
            "metastore",
            &config.stores.metastore,
            trial.metastore().await,
        );
        add("object_store", objects, trial.objects(objects).await);
        if let Some(uri) = &config.objects_from {
            add("object_store_from", uri, trial.objects(uri).await);
        }
        add("record_store", &records, trial.records(&records).await);
        add("cache_store", &config.cache_store, trial.cache().await);
        Ok(probes)
    }
}

struct Prober<'a> {
    from: StoreOpener<'a>,
    left_alone: Option<&'static str>,
}

impl Prober<'_> {
    async fn metastore(&self) -> Result<Probed> {
        if is_database(&self.from.config.stores.metastore) {
            return database::probe(self.from.config)
                .await
                .map(Probed::Answered);
        }
        if let Some(why) = self.left_alone {
            return Ok(Probed::LeftAlone(why));
        }
        probe::metastore(self.from.metastore()?).await
    }

    async fn objects(&self, uri: &StoreUri) -> Result<Probed> {
        if is_database(uri) {
            return Ok(Probed::LeftAlone("in the database of the metastore"));
        }
        // A check must neither create a data key nor change its master key.
        let mut config = Box::new(self.from.config.clone());
        config.read_only = true;
        let bucket = bucket::connect(&config, uri, true).await?;
        match (bucket, self.left_alone) {
            (Some(bucket), _) => probe::objects((bucket, None)).await,
            (None, Some(why)) => Ok(Probed::LeftAlone(why)),
            (None, None) => probe::objects(self.from.objects(uri)?).await,
        }
    }

    async fn records(&self, uri: &StoreUri) -> Result<Probed> {
        let Some(store) = self.from.records()? else {
            return Ok(Probed::LeftAlone("there is none"));
        };
        if let Some(why) = self.left_alone.filter(|_| uri.rest().is_empty()) {
            return Ok(Probed::LeftAlone(why));
        }
        if let Some(shared) = drivers::shared_records(self.from.config)? {
            probe::records(shared.zone("probe")).await?;
        }
        probe::records(store).await
    }

    async fn cache(&self) -> Result<Probed> {
        if self.from.config.cache_store.scheme() == "none" {
            return Ok(Probed::LeftAlone("there is none"));
        }
        let config = self.from.config;
        // A new file could belong to the wrong user, or keep a folder from becoming a data folder.
        if config.cache_store.scheme() == "sqlite"
            && !config.cache_store.path_or(&config.data).exists()
        {
            return Ok(Probed::LeftAlone("made at the first start"));
        }
        probe::cache(self.from.cache().await?).await
    }
}
