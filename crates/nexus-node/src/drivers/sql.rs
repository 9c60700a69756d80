//! Opens a metastore in SQLite, and a cache store in SQLite or PostgreSQL.

use std::sync::Arc;
use std::time::Duration;

use nexus_config::stores::{is_database, record_store};
use nexus_config::{Config, StoreUri};
use nexus_driver_sql::{SqlCacheStore, SqlRecordStore, SqliteConfig, SqliteMetastore};
use nexus_kernel::{Error, Result};
use nexus_store_api::CacheStore;
use nexus_store_api::opened::Opened;

use crate::Registry;

const CACHE_DEADLINE: Duration = Duration::from_millis(200);

pub(super) fn check(config: &Config) -> Result<()> {
    if config.stores.metastore.scheme() == "sqlite" && config.member.sites_address.is_some() {
        return Err(Error::unsupported(
            "a node with a SQLite metastore cannot hold replicas for other sites; remove `sites.address`",
        ));
    }
    let cache = cache_uri(config);
    if (cache.scheme() == "sqlite" || is_database(cache)) && ["", "//"].contains(&cache.rest()) {
        return Err(Error::invalid(
            "`cache_store` must name the database that the nodes share; use sqlite:FILE or a whole \
             PostgreSQL URL, or `postgresql:` alone if `metastore` is in PostgreSQL",
        ));
    }
    let mut files = vec![config.data.join("search.sqlite")];
    for (uri, name) in [
        (&config.stores.metastore, "metastore.sqlite"),
        (&record_store(config), "records.sqlite"),
        (cache, ""),
    ] {
        files.extend((uri.scheme() == "sqlite").then(|| uri.path_or(&config.data.join(name))));
    }
    let files = Vec::from_iter(files.iter().flat_map(std::path::absolute));
    match (1..files.len()).find(|at| files[..*at].contains(&files[*at])) {
        Some(at) => Err(
            Error::invalid("two stores use the same SQLite file; give each its own")
                .with("file", files[at].display()),
        ),
        None => Ok(()),
    }
}

/// Returns the URI of the cache store, where `postgresql:` means the database of the metastore.
fn cache_uri(config: &Config) -> &StoreUri {
    let (cache, rows) = (&config.cache_store, &config.stores.metastore);
    match is_database(cache) && cache.rest().is_empty() && is_database(rows) {
        true => rows,
        false => cache,
    }
}

pub(super) async fn cache(config: &Config) -> Result<Opened<dyn CacheStore>> {
    let uri = cache_uri(config);
    let store = if is_database(uri) {
        let store = SqlCacheStore::postgres(&uri.unmasked(), CACHE_DEADLINE).await;
        store.map_err(|why| why.with("store", uri))?
    } else {
        SqlCacheStore::sqlite(&uri.path_or(&config.data), CACHE_DEADLINE).await
    };
    Ok((store.clone(), Some(store)))
}

pub(super) fn register(drivers: &mut Registry) -> Result<()> {
    drivers.metastore("sqlite", |at| {
        let mut config = SqliteConfig::new(at.path_or("metastore.sqlite"));
        config.reserve_bytes = at.config.disk_reserve_bytes;
        let store = SqliteMetastore::open(&config, at.config.memory.metastore_bytes)?;
        Ok((store.clone(), Some(store)))
    })?;
    drivers.cache_store("sqlite", |at| Box::pin(cache(at.config)))?;
    drivers.record_store("sqlite", |at| {
        let mut config = SqliteConfig::new(at.path_or("records.sqlite"));
        config.reserve_bytes = at.config.disk_reserve_bytes;
        Ok(Arc::new(SqlRecordStore::sqlite(config)))
    })?;
    Ok(())
}
