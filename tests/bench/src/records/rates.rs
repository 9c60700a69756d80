//! Benchmarks the rate limit check for an API key, with a round trip to the shared cache store as
//! the baseline.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use nexus_driver_memory::MemoryCacheStore;
use nexus_driver_redis::{RedisCacheStore, RedisConfig};
use nexus_service_api::Rate;
use nexus_services::rates::Rates;
use nexus_store_api::CacheStore;
use nexus_testkit::redis_server::RedisServer;

use crate::report::{Report, time};
use crate::sample::{each, rounds};

const ROUNDS: usize = 20_000;
const PER_ROUND: u32 = 1_000;
const CHECK_MAX: Duration = Duration::from_micros(1);
/// The limit on round trips per second, which is one every 100 ms.
const ROUND_TRIPS_MAX: f64 = 10.0;
/// A rate limit that is never reached, so that every check counts a request.
const RATE: Rate = Rate {
    per_second: 1_000_000_000,
    burst: 1_000_000_000,
};

pub(crate) async fn run(report: &mut Report) -> Result<()> {
    let memory = check(Arc::new(MemoryCacheStore::new(1 << 20))).await;
    row(
        report,
        "rate limit check, in memory, p50",
        memory,
        String::new(),
    );

    let server = RedisServer::start(&[]);
    let store = RedisCacheStore::open(&RedisConfig::new(server.uri())).await?;
    let round_trip = each(ROUNDS, |_| async {
        store.get("a").await;
    });
    let round_trip = format!("a round trip to Redis {}", time(round_trip.await.p50()));
    let (before, began) = (store.stats().answered, Instant::now());
    let shared = check(store.clone()).await;
    let asked = (store.stats().answered - before) as f64;
    // The first is made at once.
    let a_second = (asked - 1.0) / began.elapsed().as_secs_f64();
    row(
        report,
        "rate limit check, on Redis, p50",
        shared,
        round_trip,
    );
    report.row(
        "round trips to Redis for a key that asks all the time",
        format!("{a_second:.1}/s"),
        String::new(),
        None,
        "<= 10/s",
        asked >= 1.0 && a_second <= ROUND_TRIPS_MAX,
    );
    store.close().await;
    Ok(())
}

async fn check(store: Arc<dyn CacheStore>) -> Duration {
    let rates = Rates::new(Some(RATE), store);
    let checks = rounds(ROUNDS, PER_ROUND, || {
        rates.admit("key", None).expect("the limit is far away");
        std::future::ready(())
    });
    checks.await.p50()
}

fn row(report: &mut Report, what: &str, figure: Duration, baseline: String) {
    report.row(
        what,
        time(figure),
        baseline,
        None,
        "<= 1.0 us",
        figure <= CHECK_MAX,
    );
}
