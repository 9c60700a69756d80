//! What may be forgotten, on a server of Redis.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_driver_redis::{RedisCacheStore, RedisConfig};
use nexus_kernel::Result;
use nexus_server::Sample;

use super::part::Value::{Now, Total};
use super::part::{Part, samples};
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

#[async_trait]
impl Part for RedisCacheStore {
    fn sample(&self) -> Vec<Sample> {
        let s = self.stats();
        samples([
            (
                "cache_store_connected",
                "Whether there is a connection to the cache store",
                Now(s.connected.into()),
            ),
            (
                "cache_store_answered",
                "Calls that the cache store answered",
                Total(s.answered),
            ),
            (
                "cache_store_away",
                "Calls that were not made, for the cache store was away",
                Total(s.away),
            ),
            (
                "cache_store_slow",
                "Calls that the cache store did not answer in time",
                Total(s.slow),
            ),
            (
                "cache_store_refused",
                "Calls that the cache store refused",
                Total(s.refused),
            ),
        ])
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Self::close(&self).await;
        Ok(())
    }
}
