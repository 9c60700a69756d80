//! Rate limits for API keys, enforced across all protocols and all nodes together.
//!
//! Each node has a token bucket for each key. The bucket fills at the key's rate up to its burst
//! size, and each request takes one token, so a request never waits for another machine. At most
//! every 100 ms, the node adds the tokens that it used to a shared counter in the [`CacheStore`].
//! The new total shows how many tokens the other nodes used, and those are deducted from the bucket
//! too. If the store loses the counter, each node counts on its own.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use nexus_api::{Component, HealthProblem};
use nexus_kernel::{Error, Result};
use nexus_service_api::{RETRY_AFTER_MS, Rate};
use nexus_store_api::CacheStore;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use bucket::Bucket;

mod bucket;

#[cfg(test)]
mod tests;

/// The minimum interval between two updates of a key's shared counter.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// The lifetime of a shared counter. Older usage no longer affects any bucket, except at the
/// slowest rates.
const COUNTER_LIFETIME: Duration = Duration::from_secs(600);
/// At this many buckets, full ones are evicted, because they hold no information.
const BUCKETS_MAX: usize = 20_000;
/// The cache store gives up on a call quickly, so one failure does not show that it is down.
const PROBES: usize = 5;

/// The token buckets of all keys. Must be used inside a Tokio runtime.
pub struct Rates {
    usual: Option<Rate>,
    shared: Arc<Shared>,
}

struct Shared {
    store: Arc<dyn CacheStore>,
    buckets: Mutex<HashMap<String, Bucket>>,
}

impl Rates {
    /// Creates a rate limiter. `usual` is the default rate, and `None` means unlimited. Nodes that
    /// use the same `store` share their limits.
    #[must_use]
    pub fn new(usual: Option<Rate>, store: Arc<dyn CacheStore>) -> Self {
        let buckets = Mutex::default();
        Self {
            usual,
            shared: Arc::new(Shared { store, buckets }),
        }
    }

    /// Tests the cache store.
    pub async fn problems(&self) -> Vec<HealthProblem> {
        for _ in 0..PROBES {
            if self
                .shared
                .store
                .add("probe", 1, REPORT_INTERVAL)
                .await
                .is_some()
            {
                return Vec::new();
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
        vec![HealthProblem::new(
            Component::Cache,
            "The cache store does not answer, so each node counts rate limits by itself.",
            "check the Redis server in `cache_store`; `nexus-node config check` tests it",
        )]
    }

    /// Counts one request against a key. `own` is the key's own rate, which overrides the default.
    ///
    /// # Errors
    ///
    /// `LimitExceeded`, with [`RETRY_AFTER_MS`], if the key is over its limit.
    pub fn admit(&self, key_id: &str, own: Option<Rate>) -> Result<()> {
        let Some(rate) = own.or(self.usual) else {
            return Ok(());
        };
        let rate = Rate {
            per_second: rate.per_second.max(1),
            burst: rate.burst.max(1),
        };
        let now = Instant::now();
        let take = |bucket: &mut Bucket| (bucket.take(rate, now), bucket.start_reporting());
        let taken = self.shared.bucket(key_id, take);
        let (taken, must_report) = taken.unwrap_or_else(|| {
            let mut buckets = self.shared.buckets.lock();
            if buckets.len() >= BUCKETS_MAX {
                buckets.retain(|_, bucket| !bucket.is_idle(now));
            }
            let bucket = buckets.entry(key_id.to_owned());
            take(bucket.or_insert_with(|| Bucket::full(rate, now)))
        });
        if must_report {
            tokio::spawn(Arc::clone(&self.shared).report_usage(key_id.to_owned()));
        }
        taken.map_err(|wait| too_often(rate, wait))
    }
}

impl Shared {
    /// Reports a bucket's usage to the shared counter until there is no new usage.
    async fn report_usage(self: Arc<Self>, key_id: String) {
        let counter = format!("rate/{key_id}");
        while let Some(next) = self.bucket(&key_id, |bucket| bucket.next_report) {
            sleep_until(next).await;
            let told = self.bucket(&key_id, |bucket| bucket.take_report(next + REPORT_INTERVAL));
            let Some(taken) = told.flatten() else { return };
            let sum = self.store.add(&counter, taken, COUNTER_LIFETIME).await;
            self.bucket(&key_id, |bucket| bucket.apply_shared_count(taken, sum));
        }
    }

    fn bucket<T>(&self, key_id: &str, with: impl FnOnce(&mut Bucket) -> T) -> Option<T> {
        self.buckets.lock().get_mut(key_id).map(with)
    }
}

fn too_often(rate: Rate, wait: Duration) -> Error {
    Error::limit(
        "this key has exceeded its rate limit; wait for retry_after_ms, batch your \
         requests, or ask an administrator to raise the limit",
    )
    .with(RETRY_AFTER_MS, wait.as_millis() + 1)
    .with("requests_per_second", rate.per_second)
    .with("burst", rate.burst)
}
