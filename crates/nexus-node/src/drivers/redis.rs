//! Opens a cache store on a Redis server.

use nexus_config::StoreUri;
use nexus_driver_redis::{RedisCacheStore, RedisConfig};
use nexus_kernel::Result;
use nexus_store_api::CacheStore;
use nexus_store_api::opened::Opened;

fn config(uri: &StoreUri) -> RedisConfig {
    RedisConfig::new(uri.unmasked())
}

pub(super) fn check(uri: &StoreUri) -> Result<()> {
    match super::built_in::REDIS.contains(&uri.scheme()) {
        true => config(uri).check().map_err(|why| why.with("store", uri)),
        false => Ok(()),
    }
}

pub(super) async fn open(uri: &StoreUri) -> Result<Opened<dyn CacheStore>> {
    let store = RedisCacheStore::open(&config(uri)).await;
    let store = store.map_err(|why| why.with("store", uri))?;
    Ok((store.clone(), Some(store)))
}
