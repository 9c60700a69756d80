use std::sync::Arc;
use std::time::Duration;

use nexus_store_api::CacheStore;
use nexus_testkit::cache_store_contract;
use nexus_testkit::redis_server::RedisServer;

use crate::{RedisCacheStore, RedisConfig};

mod outages;

cache_store_contract!(fresh().await);

/// Returns an empty store and its server.
async fn fresh() -> (Arc<dyn CacheStore>, RedisServer) {
    let server = RedisServer::start(&[]);
    (open(&server.uri()).await, server)
}

async fn open(uri: &str) -> Arc<RedisCacheStore> {
    // The deadline is long because tests run in parallel on busy machines.
    let config = RedisConfig::new(uri).deadline(Duration::from_secs(10));
    let store = RedisCacheStore::open(&config).await;
    store.expect("the address is one")
}
