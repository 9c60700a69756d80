//! The metrics and shutdown of the Redis cache store.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_store_api::{Managed, Metric, metrics};

use crate::RedisCacheStore;

#[async_trait]
impl Managed for RedisCacheStore {
    fn metrics(&self) -> Vec<Metric> {
        let s = self.stats();
        metrics! {
            "cache_store_connected" = Now(s.connected.into()), "Whether there is a connection to the cache store";
            "cache_store_answered" = Total(s.answered), "Calls to the cache store that succeeded";
            "cache_store_away" = Total(s.away), "Calls that failed because the cache store was unreachable";
            "cache_store_slow" = Total(s.slow), "Calls to the cache store that timed out";
            "cache_store_refused" = Total(s.refused), "Calls that the cache store rejected";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Self::close(&self).await;
        Ok(())
    }
}
