//! The metrics of the store, and how a node closes it.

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
            "cache_store_answered" = Total(s.answered), "Calls that the cache store answered";
            "cache_store_away" = Total(s.away), "Calls that were not made, for the cache store was away";
            "cache_store_slow" = Total(s.slow), "Calls that the cache store did not answer in time";
            "cache_store_refused" = Total(s.refused), "Calls that the cache store refused";
        }
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        Self::close(&self).await;
        Ok(())
    }
}
