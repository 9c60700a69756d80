//! Tests timestamps and ages when the clock runs ahead and is then set back.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use nexus_fs::{AcquireOptions, At, LogQuery, Session, Stores, Zone, ZoneConfig};
use nexus_kernel::Timestamp;
use nexus_service_api::{Clock, Context};
use tokio::time::Instant;

use crate::support::{memory_stores, open_with, put, text_at};

const MINUTE: i64 = 60 * 1_000_000_000;
const HOUR: i64 = 60 * MINUTE;

/// A clock that follows the runtime's time, with an adjustable offset.
struct Wrong {
    begun: Instant,
    ahead: AtomicI64,
}

impl Wrong {
    /// Returns the nanoseconds since the clock was created.
    fn passed(&self) -> i64 {
        i64::try_from(self.begun.elapsed().as_nanos()).unwrap()
    }
}

impl Clock for Wrong {
    fn now(&self) -> Timestamp {
        Timestamp(1_000_000 * HOUR + self.passed() + self.ahead.load(Ordering::Relaxed))
    }
}

/// A zone with a file whose content is the time at which it was written, in minutes since the
/// start.
struct World {
    stores: Stores,
    clock: Arc<Wrong>,
    zone: Zone,
}

impl World {
    async fn new() -> Self {
        let clock = Arc::new(Wrong {
            begun: Instant::now(),
            ahead: AtomicI64::new(0),
        });
        let stores = memory_stores();
        let zone = open(&stores, &clock).await;
        Self {
            stores,
            clock,
            zone,
        }
    }

    fn files(&self) -> Session {
        self.zone.session(Context::system())
    }

    fn set_ahead_by(&self, ahead: i64) {
        self.clock.ahead.store(ahead, Ordering::Relaxed);
    }

    async fn restart(&mut self) {
        self.zone = open(&self.stores, &self.clock).await;
    }

    /// Writes the file once a minute.
    async fn write_for(&self, minutes: i64) {
        for _ in 0..minutes {
            tokio::time::advance(Duration::from_secs(60)).await;
            let passed = self.clock.passed() / MINUTE;
            put(&self.files(), "/now", &passed.to_string()).await;
        }
    }

    /// How many minutes before now that was written which one reads as of so many minutes ago.
    async fn age_as_of(&self, minutes: i64) -> i64 {
        // Half a minute later, so that nothing depends on what a step takes.
        let seconds = u64::try_from(minutes * 60 - 30).unwrap_or(0);
        let at = At::Ago(Duration::from_secs(seconds));
        let written = text_at(&self.files(), "/now", at).await;
        self.clock.passed() / MINUTE - written.parse::<i64>().unwrap()
    }
}

async fn open(stores: &Stores, clock: &Arc<Wrong>) -> Zone {
    let config = ZoneConfig {
        clock: clock.clone(),
        ..ZoneConfig::default()
    };
    open_with(stores, config).await
}

/// An age is as old as it says, also while a clock that was ahead is behind the log, and after that.
#[tokio::test(start_paused = true)]
async fn an_age_never_reaches_back_further_than_it_says() {
    for restarts in [false, true] {
        let mut world = World::new().await;
        world.write_for(30).await;
        world.set_ahead_by(2 * HOUR);
        world.write_for(20).await;
        world.set_ahead_by(0);
        if restarts {
            world.restart().await;
        }
        assert_eq!(world.age_as_of(3).await, 3, "before the next change");
        for passed in [1, 9, 50, 240] {
            world.write_for(passed).await;
            for minutes in [0, 1, 5, 15] {
                assert_eq!(
                    world.age_as_of(minutes).await,
                    minutes,
                    "{passed}, {restarts}"
                );
            }
        }
        // What was before the clock went wrong counts as older than it is, not as newer.
        let age = world.age_as_of(340).await;
        assert!((300..=340).contains(&age), "{age}");
    }
}

/// A clock may be wrong again and again.
#[tokio::test(start_paused = true)]
async fn an_age_is_right_however_often_a_clock_was_set_back() {
    let world = World::new().await;
    for ahead in [5, 4, 3, 2, 1, 0] {
        world.set_ahead_by(ahead * HOUR);
        world.write_for(10).await;
    }
    for minutes in [0, 5, 9, 10, 11, 15, 35, 59] {
        assert_eq!(world.age_as_of(minutes).await, minutes);
    }
}

/// Changes get different, rising times though the clock was set back, and the clock catches up.
#[tokio::test(start_paused = true)]
async fn time_goes_on_while_the_clock_is_behind() {
    let world = World::new().await;
    world.set_ahead_by(2 * HOUR);
    world.write_for(1).await;
    world.set_ahead_by(0);
    world.write_for(300).await;
    let query = LogQuery {
        limit: 1_000,
        ..LogQuery::default()
    };
    let log = world.files().log(query).await.unwrap().records;
    let times: Vec<i64> = log.iter().map(|record| record.time.0).collect();
    let mut steps = times.windows(2).map(|pair| pair[1] - pair[0]);
    assert!(steps.all(|step| step >= MINUTE / 2), "{times:?}");
    assert!(*times.last().unwrap() <= world.clock.now().0);
}

/// A lease ends by itself, also where the clock was set back after it was taken.
#[tokio::test(start_paused = true)]
async fn a_lease_ends_though_the_clock_was_set_back() {
    let world = World::new().await;
    world.set_ahead_by(2 * HOUR);
    world.write_for(1).await;
    world.set_ahead_by(0);
    let options = || AcquireOptions {
        ttl: Duration::from_secs(60),
        ..AcquireOptions::default()
    };
    let files = world.files();
    files.acquire_lock("/now", options()).await.unwrap();
    assert!(files.acquire_lock("/now", options()).await.is_err());
    world.write_for(3).await;
    files.acquire_lock("/now", options()).await.unwrap();
}
