//! Opens a cache store on a Redis server.

use std::sync::Arc;

use nexus_driver_redis::{RedisCacheStore, RedisConfig};
use nexus_kernel::Result;

use crate::config::StoreUri;

fn config(uri: &StoreUri) -> RedisConfig {
    RedisConfig::new(uri.unmasked())
}

pub(super) fn check(uri: &StoreUri) -> Result<()> {
    match uri.scheme().starts_with("redis") {
        true => config(uri).check().map_err(|why| why.with("store", uri)),
        false => Ok(()),
    }
}

pub(super) async fn open(uri: &StoreUri) -> Result<Arc<RedisCacheStore>> {
    let store = RedisCacheStore::open(&config(uri)).await;
    store.map_err(|why| why.with("store", uri))
}
