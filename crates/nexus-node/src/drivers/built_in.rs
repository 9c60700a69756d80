//! Registers the drivers of this build.

use std::sync::Arc;

use nexus_config::stores::POSTGRES;
use nexus_driver_memory::{MemoryCacheStore, MemoryMetastore, MemoryObjectStore, NoCacheStore};
use nexus_kernel::Result;
use nexus_store_api::catalog::Support;

use super::clock;
use crate::Registry;

/// The memory limit of the in-memory cache store.
const CACHE_BYTES_MAX: usize = 16 << 20;

pub(super) const REDIS: &[&str] = &[
    "redis",
    "rediss",
    "redis-cluster",
    "rediss-cluster",
    "redis-sentinel",
    "rediss-sentinel",
];

macro_rules! feature {
    ($name:literal) => {
        match cfg!(feature = $name) {
            true => Support::Built,
            false => Support::Needs($name),
        }
    };
}

pub(super) fn registry() -> Result<Registry> {
    let mut registry = Registry::default();
    register(&mut registry)?;
    reserve(&mut registry);
    Ok(registry)
}

fn register(drivers: &mut Registry) -> Result<()> {
    drivers.metastore("memory", |_| Ok((Arc::new(MemoryMetastore::new()), None)))?;
    drivers.object_store("memory", |_| {
        Ok((Arc::new(MemoryObjectStore::new(clock())), None))
    })?;
    drivers.cache_store("memory", |_| {
        Box::pin(async { Ok((Arc::new(MemoryCacheStore::new(CACHE_BYTES_MAX)) as _, None)) })
    })?;
    drivers.cache_store("none", |_| {
        Box::pin(async { Ok((Arc::new(NoCacheStore) as _, None)) })
    })?;
    #[cfg(feature = "driver-redb")]
    drivers.metastore("redb", |at| {
        nexus_backends::redb::open(at).map(|it| (it.clone() as _, Some(it as _)))
    })?;
    #[cfg(feature = "driver-local")]
    drivers.object_store("local", |at| {
        nexus_backends::local_objects::open(at).map(|it| (it.clone() as _, Some(it as _)))
    })?;
    #[cfg(feature = "driver-folder")]
    super::folder::register(drivers)?;
    #[cfg(feature = "driver-s3")]
    super::s3::register(drivers)?;
    #[cfg(feature = "driver-gcs")]
    super::gcs::register(drivers)?;
    #[cfg(feature = "driver-gdrive")]
    super::gdrive::register(drivers)?;
    #[cfg(feature = "driver-azure")]
    super::azure::register(drivers)?;
    #[cfg(feature = "driver-opendal")]
    super::opendal::register(drivers)?;
    #[cfg(feature = "driver-sqlite")]
    super::sql::register(drivers)?;
    #[cfg(feature = "driver-postgres")]
    for scheme in POSTGRES {
        use nexus_driver_sql::{PostgresConfig, SqlRecordStore};

        drivers.cache_store(scheme, |at| Box::pin(super::sql::cache(at.config)))?;
        drivers.record_store(scheme, |at| {
            let reader = at
                .config
                .record_reader
                .as_ref()
                .map(crate::StoreUri::unmasked);
            let store = SqlRecordStore::postgres(&PostgresConfig::new(at.uri.unmasked(), reader));
            Ok(Arc::new(store.map_err(|why| why.with("store", at.uri))?))
        })?;
    }
    #[cfg(feature = "driver-redis")]
    for scheme in REDIS {
        drivers.cache_store(scheme, |at| Box::pin(super::redis::open(at.uri)))?;
    }
    Ok(())
}

/// Names the feature of each driver that this build lacks. Zones in PostgreSQL are not opened one by one, so they
/// have no driver here either.
fn reserve(registry: &mut Registry) {
    let drivers = registry.edit();
    let (rows, objects) = (&mut drivers.metastores, &mut drivers.objects);
    drivers.records.reserve(&["none"], Support::Built);
    rows.reserve(&["redb"], feature!("driver-redb"));
    objects.reserve(&["local"], feature!("driver-local"));
    objects.reserve(&["s3"], feature!("driver-s3"));
    objects.reserve(&["az"], feature!("driver-azure"));
    objects.reserve(&["gs"], feature!("driver-gcs"));
    objects.reserve(POSTGRES, feature!("driver-postgres"));
    for (schemes, support) in [
        (&["sqlite"][..], feature!("driver-sqlite")),
        (POSTGRES, feature!("driver-postgres")),
    ] {
        rows.reserve(schemes, support);
        drivers.records.reserve(schemes, support);
        drivers.caches.reserve(schemes, support);
    }
    drivers.caches.reserve(REDIS, feature!("driver-redis"));
}
