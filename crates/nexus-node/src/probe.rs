//! Trying the stores of a configuration, without making a zone, and also while a node runs on them.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Freshness, Result};
use nexus_service_api::{Clock, SystemClock};

use crate::config::{Config, StoreUri};
use crate::data_folder::DataFolder;
use crate::drivers::{self, Opening, close};
use crate::node::Node;

/// What trying a store came to.
#[derive(Debug)]
#[non_exhaustive]
pub struct Probe {
    /// The setting that names it.
    pub setting: &'static str,
    /// The store.
    pub store: StoreUri,
    /// How it went, or what is wrong.
    pub outcome: Result<Probed>,
}

/// A store with which nothing was found wrong.
#[derive(Clone, Copy, Debug)]
pub enum Probed {
    /// It was opened, and a round trip took so long.
    Answered(Duration),
    /// Why it was not opened.
    LeftAlone(&'static str),
}

impl Node {
    /// Opens each store of `config`, and times a round trip.
    ///
    /// # Errors
    ///
    /// As [`check`](Self::check); what is wrong with the data folder.
    pub async fn probe(config: &Config) -> Result<Vec<Probe>> {
        drivers::check(config)?;
        crate::certificate::check(config)?;
        drivers::traces::tracer(config)?;
        let folder = own_folder(config)?;
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let trial = Trial {
            from: Opening {
                config,
                folder: &config.data,
                clock: &clock,
            },
            left_alone: folder.as_ref().err().copied(),
        };
        let probe = |setting, store: &StoreUri, outcome| Probe {
            setting,
            store: store.clone(),
            outcome,
        };
        let stores = &config.stores;
        let mut probes = vec![
            probe("metastore", &stores.metastore, trial.metastore().await),
            probe(
                "object_store",
                &stores.objects,
                trial.objects(&stores.objects).await,
            ),
        ];
        if let Some(uri) = &config.objects_from {
            probes.push(probe("object_store_from", uri, trial.objects(uri).await));
        }
        let records = drivers::record_store(config);
        probes.push(probe(
            "record_store",
            &records,
            trial.records(&records).await,
        ));
        probes.push(probe(
            "cache_store",
            &config.cache_store,
            trial.cache().await,
        ));
        Ok(probes)
    }
}

/// The data folder, or why what it guards is not to be opened.
fn own_folder(config: &Config) -> Result<Result<DataFolder, &'static str>> {
    let is_new = match std::fs::read_dir(&config.data) {
        Ok(mut names) => names.next().is_none(),
        Err(why) => why.kind() == std::io::ErrorKind::NotFound,
    };
    if is_new || !drivers::needs_data_folder(config) {
        return Ok(Err("made at the first start"));
    }
    // Opening makes files, which the node's user could then not use.
    let owner = std::fs::metadata(&config.data).map(|folder| folder.uid());
    if owner.is_ok_and(|owner| owner != rustix::process::geteuid().as_raw()) {
        return Ok(Err("the data folder is another user's"));
    }
    if DataFolder::is_of_member(&config.data) {
        return Ok(Err("kept by the cluster's log"));
    }
    match DataFolder::open(&config.data) {
        Err(error) if error.fact("process id").is_some() => Ok(Err("in use by a running node")),
        opened => opened.map(Ok),
    }
}

struct Trial<'a> {
    from: Opening<'a>,
    left_alone: Option<&'static str>,
}

impl Trial<'_> {
    async fn metastore(&self) -> Result<Probed> {
        if drivers::is_database(&self.from.config.stores.metastore) {
            return drivers::probe_database(self.from.config)
                .await
                .map(Probed::Answered);
        }
        if let Some(why) = self.left_alone {
            return Ok(Probed::LeftAlone(why));
        }
        let (store, part) = self.from.metastore()?;
        let probed = timed(async move || store.get(b"probe", Freshness::Linearizable).await).await;
        close(Vec::from_iter(part)).await.and(probed)
    }

    async fn objects(&self, uri: &StoreUri) -> Result<Probed> {
        if drivers::is_database(uri) {
            return Ok(Probed::LeftAlone("in the database of the metastore"));
        }
        let (store, part) = match (drivers::bare_bucket(uri).await?, self.left_alone) {
            (Some(bucket), _) => (bucket, None),
            (None, Some(why)) => return Ok(Probed::LeftAlone(why)),
            (None, None) => self.from.objects(uri, "").await?,
        };
        let probed = timed(async move || store.list("", None, 1).await).await;
        close(Vec::from_iter(part)).await.and(probed)
    }

    async fn records(&self, uri: &StoreUri) -> Result<Probed> {
        let Some(store) = self.from.records()? else {
            return Ok(Probed::LeftAlone("there is none"));
        };
        if let Some(why) = self.left_alone.filter(|_| uri.rest().is_empty()) {
            return Ok(Probed::LeftAlone(why));
        }
        let probed = timed(async || store.check().await).await;
        store.close().await;
        probed
    }

    async fn cache(&self) -> Result<Probed> {
        if self.from.config.cache_store.scheme() == "none" {
            return Ok(Probed::LeftAlone("there is none"));
        }
        let (store, part) = self.from.cache().await?;
        let counted = async move || {
            store.add("probe", 1, Duration::from_secs(1)).await.ok_or_else(|| {
                Error::unavailable("the cache store takes no entry; check that it runs and is writable, and its address and password")
            })
        };
        let probed = timed(counted).await;
        close(Vec::from_iter(part)).await.and(probed)
    }
}

/// The second call: the first one connects.
async fn timed<T>(call: impl AsyncFn() -> Result<T>) -> Result<Probed> {
    call().await?;
    let began = Instant::now();
    call().await?;
    Ok(Probed::Answered(began.elapsed()))
}
