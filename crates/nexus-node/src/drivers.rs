//! Which drivers this build has: the one place that names them.
//!
//! To add a driver: a feature in `Cargo.toml`, a row in [`KNOWN`], an arm in [`Opening`], and a
//! module beside `redb` that opens it.

use std::path::Path;
use std::sync::Arc;

use nexus_driver_memory::{MemoryCacheStore, MemoryMetastore, MemoryObjectStore, NoCacheStore};
use nexus_fs::Stores;
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_service_api::{Clock, IdentityProvider};
use nexus_store_api::{CacheStore, DerivedStore, RecordStore};
use tokio_util::sync::CancellationToken;

use crate::config::{Config, ProviderConfig, StoreUri};
use known::{Feature, Known, Pillar, available, missing};
use part::{Figures, Part};

#[cfg(feature = "bucket")]
mod address;
pub(crate) mod automation;
#[cfg(feature = "driver-azure")]
mod azure;
#[cfg(feature = "bucket")]
mod bucket;
#[cfg_attr(not(feature = "bucket"), path = "drivers/no_bucket.rs")]
mod contents;
#[cfg(feature = "driver-postgres")]
mod database;
mod fenced;
#[cfg(feature = "driver-folder")]
mod folder;
#[cfg(feature = "driver-gcs")]
mod gcs;
pub(crate) mod knowledge;
mod known;
#[cfg(any(feature = "driver-s3", feature = "driver-azure"))]
mod lent;
#[cfg(feature = "driver-local")]
mod local;
#[cfg_attr(not(feature = "driver-models"), path = "drivers/no_models.rs")]
mod models;
mod mounts;
#[cfg(feature = "bucket")]
mod moving;
#[cfg_attr(not(feature = "driver-nats"), path = "drivers/no_nats.rs")]
mod nats;
mod owner;
mod part;
mod read_only;
mod records;
#[cfg(feature = "driver-redb")]
mod redb;
#[cfg(feature = "driver-redis")]
mod redis;
#[cfg(feature = "driver-raft")]
pub(crate) mod replicated;
#[cfg(feature = "driver-s3")]
mod s3;
mod shared_zones;
#[cfg_attr(not(feature = "driver-otlp"), path = "drivers/no_traces.rs")]
pub(crate) mod traces;
#[cfg_attr(not(feature = "driver-wasm"), path = "drivers/no_wasm.rs")]
mod wasm;

use mounts::Opener;

pub(crate) use contents::erase_bucket;
pub(crate) use mounts::Mounts;
pub(crate) use owner::Owner;
pub(crate) use shared_zones::Replicated;

#[cfg(test)]
mod tests;

/// Most memory for what may be forgotten, where it is in memory.
const CACHE_BYTES_MAX: usize = 16 << 20;

macro_rules! features {
    ($($name:literal)*) => {
        /// Every feature that a build may have, and whether this one has it.
        pub(crate) const FEATURES: &[(&str, bool)] = &[$(($name, cfg!(feature = $name))),*];
    };
}

features! {
    "door-fuse" "driver-azure" "driver-endpoint" "driver-folder" "driver-gcs" "driver-local"
    "driver-models" "driver-nats" "driver-oidc" "driver-onnx" "driver-otlp" "driver-postgres" "driver-raft"
    "driver-redb" "driver-redis" "driver-s3" "driver-sqlite" "driver-wasm" "bucket"
}

/// One of the ways to a server of Redis.
const fn redis(scheme: &'static str) -> Known {
    Known {
        scheme,
        pillars: &[Pillar::Cache],
        feature: Some(Feature {
            name: "driver-redis",
            built: cfg!(feature = "driver-redis"),
        }),
    }
}

/// One of the names of PostgreSQL.
const fn postgres(scheme: &'static str) -> Known {
    Known {
        scheme,
        pillars: &[Pillar::Metastore, Pillar::Objects, Pillar::Records],
        feature: Some(Feature {
            name: "driver-postgres",
            built: cfg!(feature = "driver-postgres"),
        }),
    }
}

const KNOWN: &[Known] = &[
    Known {
        scheme: "memory",
        pillars: &[Pillar::Metastore, Pillar::Objects, Pillar::Cache],
        feature: Some(Feature {
            name: "driver-memory",
            built: true,
        }),
    },
    Known {
        scheme: "none",
        pillars: &[Pillar::Records, Pillar::Cache],
        feature: Some(Feature {
            name: "driver-memory",
            built: true,
        }),
    },
    Known {
        scheme: "redb",
        pillars: &[Pillar::Metastore],
        feature: Some(Feature {
            name: "driver-redb",
            built: cfg!(feature = "driver-redb"),
        }),
    },
    Known {
        scheme: "local",
        pillars: &[Pillar::Objects],
        feature: Some(Feature {
            name: "driver-local",
            built: cfg!(feature = "driver-local"),
        }),
    },
    Known {
        scheme: "sqlite",
        pillars: &[Pillar::Metastore],
        feature: None,
    },
    Known {
        scheme: "s3",
        pillars: &[Pillar::Objects],
        feature: Some(Feature {
            name: "driver-s3",
            built: cfg!(feature = "driver-s3"),
        }),
    },
    Known {
        scheme: "az",
        pillars: &[Pillar::Objects],
        feature: Some(Feature {
            name: "driver-azure",
            built: cfg!(feature = "driver-azure"),
        }),
    },
    Known {
        scheme: "gs",
        pillars: &[Pillar::Objects],
        feature: Some(Feature {
            name: "driver-gcs",
            built: cfg!(feature = "driver-gcs"),
        }),
    },
    Known {
        scheme: "sqlite",
        pillars: &[Pillar::Records],
        feature: Some(Feature {
            name: "driver-sqlite",
            built: cfg!(feature = "driver-sqlite"),
        }),
    },
    postgres("postgresql"),
    postgres("postgres"),
    redis("redis"),
    redis("rediss"),
    redis("redis-cluster"),
    redis("rediss-cluster"),
    redis("redis-sentinel"),
    redis("rediss-sentinel"),
];

/// What is mounted in its own layout.
const MOUNTABLE: &[Opener] = &[
    #[cfg(feature = "driver-folder")]
    Opener {
        scheme: "file",
        check: |_| Ok(()),
        open: |uri, _, _| Box::pin(async move { folder::open_folder(&uri).await }),
    },
    #[cfg(feature = "driver-s3")]
    Opener {
        scheme: "s3",
        check: |uri| s3::config(uri).map(drop),
        open: |uri, writable, lent| {
            Box::pin(async move { s3::open_bucket(&uri, writable, lent).await })
        },
    },
    #[cfg(feature = "driver-gcs")]
    Opener {
        scheme: "gs",
        check: |uri| gcs::config(uri).map(drop),
        open: |uri, writable, lent| {
            Box::pin(async move { gcs::open_bucket(&uri, writable, lent).await })
        },
    },
    #[cfg(feature = "driver-azure")]
    Opener {
        scheme: "az",
        check: |uri| azure::config(uri).map(drop),
        open: |uri, writable, lent| {
            Box::pin(async move { azure::open_container(&uri, writable, lent).await })
        },
    },
];

/// The stores of a node, open.
pub(crate) struct Drivers {
    /// As the filesystem sees them.
    pub(crate) stores: Stores,
    /// What answers questions, if anything does. It has not reached its database yet.
    pub(crate) records: Option<Arc<dyn RecordStore>>,
    /// What may be forgotten.
    pub(crate) cache: Arc<dyn CacheStore>,
    /// This node only reads them.
    pub(crate) are_followed: bool,
    parts: Vec<Arc<dyn Part>>,
}

/// Whether a configuration names a folder of its own to keep data in.
pub(crate) fn needs_data_folder(config: &Config) -> bool {
    let stores = [&config.stores.metastore, &config.stores.objects];
    stores.iter().any(|uri| uri.scheme() != "memory") || record_store(config).scheme() == "sqlite"
}

/// Where the tables for SQL are. Unless it is said, nothing of a zone in memory reaches the disk.
pub(crate) fn record_store(config: &Config) -> StoreUri {
    let embeds = cfg!(feature = "driver-sqlite") && config.stores.metastore.scheme() != "memory";
    let usual = || {
        if embeds { "sqlite:" } else { "none:" }
            .parse()
            .expect("both name a store")
    };
    config.record_store.clone().unwrap_or_else(usual)
}

/// Where search keeps what it works out. Nothing of a zone in memory reaches the disk.
pub(crate) fn derived_store(config: &Config, folder: &Path) -> Option<Arc<dyn DerivedStore>> {
    #[cfg(feature = "driver-sqlite")]
    if config.stores.metastore.scheme() != "memory" {
        let mut file = nexus_driver_sql::SqliteConfig::new(folder.join("search.sqlite"));
        file.reserve_bytes = config.disk_reserve_bytes;
        return Some(Arc::new(nexus_driver_sql::SqliteDerivedStore::new(file)));
    }
    let _ = (config, folder);
    None
}

/// Checks that this build has the drivers a configuration names, and that the address of a bucket can
/// be one.
///
/// # Errors
///
/// `Unsupported` with the feature that brings the missing one, `InvalidArgument` for an address.
pub(crate) fn check(config: &Config) -> Result<()> {
    let stores = &config.stores;
    if stores.metastore.scheme() == "raft" {
        return Err(Error::unsupported(
            "a cluster is no setting; leave `metastore` out, and begin one with `nexus-node cluster init`",
        ));
    }
    available(&stores.metastore, Pillar::Metastore)?;
    check_database(config)?;
    read_only::check(config)?;
    available(&record_store(config), Pillar::Records)?;
    available(&config.cache_store, Pillar::Cache)?;
    #[cfg(feature = "driver-redis")]
    redis::check(&config.cache_store)?;
    for uri in [&stores.objects].into_iter().chain(&config.objects_from) {
        available(uri, Pillar::Objects)?;
        if let Some(bucket) = MOUNTABLE
            .iter()
            .find(|opener| opener.scheme == uri.scheme())
        {
            (bucket.check)(uri)?;
        }
    }
    match config.objects_from {
        Some(_) if !cfg!(feature = "bucket") => Err(Error::unsupported(
            "this build does not move contents; rebuild it with --features bucket",
        )),
        _ => Ok(()),
    }
}

/// Whether it names a database of PostgreSQL.
pub(crate) fn is_database(uri: &StoreUri) -> bool {
    ["postgresql", "postgres"].contains(&uri.scheme())
}

/// Contents elsewhere would be out of reach of the next node, and in reach of one that has lost its turn.
fn check_database(config: &Config) -> Result<()> {
    let (rows, objects) = (&config.stores.metastore, &config.stores.objects);
    let are_together = is_database(rows)
        && is_database(objects)
        && objects.rest().is_empty()
        && config.objects_from.is_none();
    if are_together
        || ![rows, objects]
            .into_iter()
            .chain(&config.objects_from)
            .any(is_database)
    {
        return Ok(());
    }
    Err(Error::invalid(
        "zones in PostgreSQL have their contents there too: give its address as `metastore`, set `object_store` to \"postgresql:\", and leave `object_store_from` out",
    ))
}

/// A database with all zones, which this node has taken.
pub(crate) struct Database {
    pub(crate) zones: Arc<dyn Replicated>,
    /// Cancelled when it has it no longer.
    pub(crate) lost: CancellationToken,
}

#[cfg(feature = "driver-postgres")]
pub(crate) use database::{probe as probe_database, take as take_database};

#[cfg(not(feature = "driver-postgres"))]
#[expect(clippy::unused_async, reason = "as in builds that have it")]
pub(crate) async fn take_database(config: &Config) -> Result<Option<Database>> {
    Err(missing(&config.stores.metastore, Pillar::Metastore))
}

#[cfg(not(feature = "driver-postgres"))]
#[expect(clippy::unused_async, reason = "as in builds that have it")]
pub(crate) async fn probe_database(config: &Config) -> Result<std::time::Duration> {
    Err(missing(&config.stores.metastore, Pillar::Metastore))
}

/// Opens the stores; those without a place of their own lie in `folder`. Blocks, after an
/// unclean stop for as long as recovery takes.
///
/// # Errors
///
/// As [`check`], and whatever the drivers answer.
pub(crate) async fn open(
    config: &Config,
    folder: &Path,
    clock: &Arc<dyn Clock>,
) -> Result<Drivers> {
    check(config)?;
    let from = Opening {
        config,
        folder,
        clock,
    };
    // The tables may be those of the node that a read-only one is a copy of.
    let records = from.records()?.filter(|_| !config.read_only);
    let (metastore, part) = from.metastore()?;
    let (objects, others) = Box::pin(contents::open(&from, &*metastore)).await?;
    let mut parts = Vec::from_iter(part.into_iter().chain(others));
    let (cache, part) = from.cache().await?;
    parts.extend(part);
    let metastore = fenced::of(metastore, &parts);
    let stores = Stores { metastore, objects };
    Ok(Drivers {
        stores: match config.read_only {
            true => read_only::of(stores),
            false => stores,
        },
        records,
        cache,
        are_followed: config.read_only,
        parts,
    })
}

/// What a driver may need to open.
#[cfg_attr(
    not(any(feature = "driver-redb", feature = "driver-local")),
    expect(dead_code, reason = "memory needs less")
)]
pub(crate) struct Opening<'a> {
    pub config: &'a Config,
    pub folder: &'a Path,
    pub clock: &'a Arc<dyn Clock>,
}

/// A store, and its other side if it has one.
type Opened<T> = (Arc<T>, Option<Arc<dyn Part>>);

impl Opening<'_> {
    /// These stores, with the tables and the cache of this node.
    #[cfg(any(feature = "driver-raft", feature = "driver-postgres"))]
    async fn beside(&self, stores: Stores) -> Result<Drivers> {
        let (records, (cache, part)) = (self.records()?, self.cache().await?);
        Ok(Drivers {
            stores,
            records,
            cache,
            are_followed: false,
            parts: part.into_iter().collect(),
        })
    }

    pub(crate) fn metastore(&self) -> Result<Opened<dyn Metastore>> {
        let uri = &self.config.stores.metastore;
        match uri.scheme() {
            "memory" => Ok((Arc::new(MemoryMetastore::new()), None)),
            #[cfg(feature = "driver-redb")]
            "redb" => {
                let store = redb::open(self)?;
                Ok((store.clone(), Some(store)))
            }
            _ => Err(missing(uri, Pillar::Metastore)),
        }
    }

    pub(crate) fn records(&self) -> Result<Option<Arc<dyn RecordStore>>> {
        let uri = record_store(self.config);
        match uri.scheme() {
            "none" => Ok(None),
            #[cfg(feature = "driver-sqlite")]
            "sqlite" => {
                let file = uri.path_or(&self.folder.join("records.sqlite"));
                let mut config = nexus_driver_sql::SqliteConfig::new(file);
                config.reserve_bytes = self.config.disk_reserve_bytes;
                Ok(Some(Arc::new(nexus_driver_sql::SqlRecordStore::sqlite(
                    config,
                ))))
            }
            #[cfg(feature = "driver-postgres")]
            "postgresql" | "postgres" => {
                let reader = self.config.record_reader.as_ref().map(StoreUri::unmasked);
                let config = nexus_driver_sql::PostgresConfig::new(uri.unmasked(), reader);
                let store = nexus_driver_sql::SqlRecordStore::postgres(&config);
                Ok(Some(Arc::new(store.map_err(|why| why.with("store", uri))?)))
            }
            _ => Err(missing(&uri, Pillar::Records)),
        }
    }

    pub(crate) async fn cache(&self) -> Result<Opened<dyn CacheStore>> {
        let uri = &self.config.cache_store;
        match uri.scheme() {
            "memory" => Ok((Arc::new(MemoryCacheStore::new(CACHE_BYTES_MAX)), None)),
            "none" => Ok((Arc::new(NoCacheStore), None)),
            #[cfg(feature = "driver-redis")]
            _ => {
                let store = redis::open(uri).await?;
                Ok((store.clone(), Some(store)))
            }
            #[cfg(not(feature = "driver-redis"))]
            _ => Err(missing(uri, Pillar::Cache)),
        }
    }

    /// Opens the store of contents at `uri`. If that is a bucket, `cache` is the name of the folder for
    /// what of it is in use.
    pub(crate) async fn objects(
        &self,
        uri: &StoreUri,
        cache: &str,
    ) -> Result<Opened<dyn ObjectStore>> {
        #[cfg(not(feature = "bucket"))]
        let _ = (cache, self.config.lacks_metadata);
        match uri.scheme() {
            "memory" => Ok((
                Arc::new(MemoryObjectStore::new(Arc::clone(self.clock))),
                None,
            )),
            #[cfg(feature = "driver-local")]
            "local" => {
                let store = local::open(self, uri)?;
                Ok((store.clone(), Some(store)))
            }
            #[cfg(feature = "bucket")]
            _ if let Some(far) = bare_bucket(uri).await? => {
                bucket::open(self, uri, far, cache).await
            }
            _ => Err(missing(uri, Pillar::Objects)),
        }
    }
}

/// It is not asked yet.
#[cfg(feature = "driver-oidc")]
pub(crate) fn provider(
    given: &ProviderConfig,
    clock: &Arc<dyn Clock>,
) -> Result<Arc<dyn IdentityProvider>> {
    use nexus_driver_oidc::{OidcConfig, OidcProvider};

    let mut config = OidcConfig::new(&given.issuer, &given.client_id, &given.redirect_uri);
    config.client_secret = given
        .client_secret
        .as_ref()
        .map(crate::KeySource::read)
        .transpose()?;
    config.audience.clone_from(&given.audience);
    Ok(Arc::new(OidcProvider::new(config, Arc::clone(clock))?))
}

#[cfg(not(feature = "driver-oidc"))]
pub(crate) fn provider(
    _: &ProviderConfig,
    _: &Arc<dyn Clock>,
) -> Result<Arc<dyn IdentityProvider>> {
    Err(Error::unsupported(
        "this build was made without OpenID Connect; rebuild it with --features driver-oidc",
    ))
}

/// The bucket at `uri` without what of it is on this machine; none if it is no bucket.
pub(crate) async fn bare_bucket(uri: &StoreUri) -> Result<Option<Arc<dyn ObjectStore>>> {
    bare_bucket_for(uri, true).await
}

/// The same. Unless it has to be `writable`, nothing is written to try it.
pub(crate) async fn bare_bucket_for(
    uri: &StoreUri,
    writable: bool,
) -> Result<Option<Arc<dyn ObjectStore>>> {
    match (uri.scheme(), writable) {
        #[cfg(feature = "driver-s3")]
        ("s3", _) => Ok(Some(s3::open(uri, writable).await?)),
        #[cfg(feature = "driver-azure")]
        ("az", _) => Ok(Some(Arc::new(azure::open(uri, writable).await?))),
        #[cfg(feature = "driver-gcs")]
        ("gs", _) => Ok(Some(Arc::new(gcs::open(uri, writable).await?))),
        _ => Ok(None),
    }
}

/// Closes all, whatever fails; answers the first error.
pub(crate) async fn close(parts: Vec<Arc<dyn Part>>) -> Result<()> {
    let mut outcome = Ok(());
    for part in parts {
        outcome = outcome.and(part.close().await);
    }
    outcome
}

impl Drivers {
    /// Takes something that stands on the stores: it has figures too, and is closed before them.
    pub(crate) fn carry(&mut self, part: Arc<dyn Part>) {
        self.parts.insert(0, part);
    }

    /// What `/metrics` asks. Does not keep the drivers open.
    pub(crate) fn figures(&self) -> Figures {
        Figures::of(&self.parts)
    }

    /// Whether contents are still on their way from one store to another.
    pub(crate) fn is_moving(&self) -> bool {
        self.parts.iter().any(|part| part.is_moving())
    }

    /// Closes everything, the metastore first: nothing names new blobs then.
    ///
    /// # Errors
    ///
    /// The first error; the others are closed all the same.
    pub(crate) async fn close(self) -> Result<()> {
        drop((self.stores, self.cache));
        close(self.parts).await
    }
}
