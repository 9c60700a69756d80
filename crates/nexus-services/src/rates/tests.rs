//! Tests the rate limits of API keys.

use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use nexus_driver_memory::{MemoryCacheStore, NoCacheStore};
use nexus_kernel::Kind;
use nexus_store_api::Heard;
use tokio::time::{advance, sleep};

use super::*;

const RATE: Rate = Rate {
    per_second: 10,
    burst: 20,
};

fn node(store: &Arc<impl CacheStore>) -> Rates {
    Rates::new(Some(RATE), store.clone())
}

/// Makes `asked` requests at the same instant, and returns how many are admitted.
fn passes(rates: &Rates, key: &str, asked: usize) -> usize {
    (0..asked)
        .filter(|_| rates.admit(key, None).is_ok())
        .count()
}

/// A key may make a burst of requests, and is then limited to its rate per second. Other keys are
/// not affected.
#[tokio::test(start_paused = true)]
async fn a_key_may_make_a_burst_and_then_its_rate() {
    let rates = node(&Arc::new(NoCacheStore));
    assert_eq!(passes(&rates, "a", 100), 20);
    assert_eq!(passes(&rates, "b", 1), 1);
    let refused = rates.admit("a", None).unwrap_err();
    assert_eq!(refused.kind(), Kind::LimitExceeded);
    let wait: u64 = refused.fact(RETRY_AFTER_MS).unwrap().parse().unwrap();
    assert_eq!(wait, 101);
    advance(Duration::from_millis(wait)).await;
    assert_eq!(passes(&rates, "a", 5), 1, "who waits as told passes");
    advance(Duration::from_secs(1)).await;
    assert_eq!(passes(&rates, "a", 100), 10);
    advance(Duration::from_secs(3600)).await;
    assert_eq!(passes(&rates, "a", 100), 20);
}

/// A key has one limit over all nodes with a common store.
#[tokio::test(start_paused = true)]
async fn nodes_with_a_common_store_count_together() {
    let store = Arc::new(MemoryCacheStore::new(1 << 20));
    let nodes = [node(&store), node(&store), node(&store)];
    let mut passed = 0;
    for _ in 0..3_000 {
        passed += nodes.iter().map(|node| passes(node, "a", 2)).sum::<usize>();
        sleep(Duration::from_millis(10)).await;
    }
    // 30 seconds; each node may begin with a burst of its own before it hears of the others.
    assert!((300..=300 + 3 * 20).contains(&passed), "{passed} passed");
}

/// What a node hears late of others who kept to the limit keeps nobody out.
#[tokio::test(start_paused = true)]
async fn what_others_took_long_ago_counts_no_more() {
    let store = Arc::new(MemoryCacheStore::new(1 << 20));
    let [one, other] = [node(&store), node(&store)];
    assert_eq!(passes(&one, "a", 1), 1);
    for _ in 0..100 {
        assert_eq!(passes(&other, "a", 5), 5);
        sleep(Duration::from_millis(500)).await;
    }
    assert_eq!(passes(&one, "a", 1), 1);
    sleep(Duration::from_millis(500)).await;
    assert!(passes(&one, "a", 20) >= 15);
}

/// A store that forgets, or makes up numbers, neither lifts a limit nor keeps a key out.
#[tokio::test(start_paused = true)]
async fn a_store_that_errs_neither_lifts_a_limit_nor_keeps_a_key_out() {
    let store = Arc::new(MemoryCacheStore::new(1 << 20));
    let rates = node(&store);
    let mut passed = 0;
    for round in 0..1_000 {
        passed += passes(&rates, "a", 3);
        sleep(Duration::from_millis(100)).await;
        if round % 7 == 0 {
            store.delete("rate/a").await;
        }
    }
    assert!((1_000..=1_020).contains(&passed), "{passed} passed");
    store.add("rate/a", 1 << 60, COUNTER_LIFETIME).await;
    sleep(Duration::from_secs(3)).await;
    passes(&rates, "a", 1);
    sleep(Duration::from_secs(3)).await;
    assert!(rates.admit("a", None).is_ok());
}

/// However often a key asks, its node asks the store at most once in 100 ms.
#[tokio::test(start_paused = true)]
async fn a_key_costs_one_round_trip_in_100_ms() {
    let store = Arc::new(Counted::default());
    let rates = node(&store);
    for _ in 0..1_000 {
        passes(&rates, "a", 10);
        sleep(Duration::from_millis(1)).await;
    }
    let calls = store.calls.load(Ordering::Relaxed);
    assert!((5..=11).contains(&calls), "{calls} calls in a second");
    sleep(Duration::from_secs(60)).await;
    let later = store.calls.load(Ordering::Relaxed);
    assert!(later <= calls + 1, "nobody asks, and still there are calls");
}

#[tokio::test]
async fn without_a_rate_nothing_is_counted() {
    let rates = Rates::new(None, Arc::new(NoCacheStore));
    assert_eq!(passes(&rates, "a", 10_000), 10_000);
    assert!(rates.shared.buckets.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn buckets_that_say_nothing_make_room() {
    let rates = node(&Arc::new(NoCacheStore));
    for i in 0..BUCKETS_MAX {
        rates.admit(&i.to_string(), None).unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    rates.admit("one more", None).unwrap();
    assert_eq!(rates.shared.buckets.lock().len(), 1);
}

/// Counts the calls of a store that remembers.
struct Counted {
    calls: AtomicUsize,
    store: MemoryCacheStore,
}

impl Default for Counted {
    fn default() -> Self {
        Self {
            calls: AtomicUsize::new(0),
            store: MemoryCacheStore::new(1 << 20),
        }
    }
}

#[async_trait]
impl CacheStore for Counted {
    async fn get(&self, _: &str) -> Option<Bytes> {
        unreachable!("only counters are asked")
    }

    async fn set(&self, _: &str, _: Bytes, _: Duration) -> bool {
        unreachable!("only counters are asked")
    }

    async fn delete(&self, _: &str) -> bool {
        unreachable!("only counters are asked")
    }

    async fn compare_and_set(&self, _: &str, _: Option<&[u8]>, _: Bytes, _: Duration) -> bool {
        unreachable!("only counters are asked")
    }

    async fn add(&self, key: &str, amount: u64, time_to_live: Duration) -> Option<u64> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        self.store.add(key, amount, time_to_live).await
    }

    async fn publish(&self, _: &str, _: Bytes) {}

    async fn subscribe(&self, _: &str) -> Heard {
        unreachable!("only counters are asked")
    }
}
