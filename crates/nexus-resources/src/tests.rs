//! Tests of turns, cancellation and the budget.

use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, TryStreamExt, poll};
use tokio::sync::{Notify, oneshot};

use crate::cpu::{self, Queue};
use crate::memory::{self, Shrink};
use crate::{Capacity, FairSemaphore, Load, Tenant};

#[tokio::test]
async fn zones_take_turns_and_so_do_their_keys() {
    let semaphore = FairSemaphore::new(Capacity::slots(1, 0));
    let first = semaphore.acquire(1).await;
    let mut waiters = FuturesUnordered::new();
    for (zone, keys) in [(1, "aaabb"), (2, "xx"), (3, "y")] {
        for key in keys.chars() {
            let mut waiter = Tenant::new(zone, key)
                .scope(semaphore.acquire(1))
                .map(move |_| key)
                .boxed();
            assert!(poll!(&mut waiter).is_pending());
            waiters.push(waiter);
        }
    }
    drop(first);
    assert_eq!(waiters.by_ref().collect::<String>().await, "axybxaba");
    assert_eq!(semaphore.load(), Load::default());
}

#[test]
fn a_busy_zone_cannot_take_everything_with_any_number_of_keys() {
    let semaphore = FairSemaphore::new(Capacity::slots(2, 4));
    let take = |zone, key: u32| {
        Tenant::new(zone, key)
            .scope(semaphore.acquire(1))
            .now_or_never()
    };
    let of_one_key: Vec<_> = (0..100).filter_map(|_| take(1, 0)).collect();
    let of_other_keys: Vec<_> = (1..100).filter_map(|key| take(1, key)).collect();
    assert_eq!((of_one_key.len(), of_other_keys.len()), (2, 2));
    assert!(take(2, 0).is_some());
    assert_eq!(
        semaphore.load(),
        Load {
            held: 4,
            waiting: 0
        }
    );
}

#[tokio::test]
async fn work_stops_when_its_caller_has_gone() {
    let queue = Queue::new(Capacity::slots(1, 0));
    let (started, never) = oneshot::channel();
    let mut running = queue.run(|| while cpu::check_wanted().is_ok() {}).boxed();
    let mut waiting = queue.run(|| started.send(())).boxed();
    assert!(poll!(&mut running).is_pending() && poll!(&mut waiting).is_pending());
    drop((waiting, running));
    assert!(never.await.is_err());
    assert!(queue.run(|| panic!("a bug")).await.is_err());
    queue.run(cpu::check_wanted).await.unwrap().unwrap();
}

#[tokio::test]
async fn offloaded_work_can_wait_and_queue_more_work() {
    let (tenant, serving) = (Tenant::new(1, 1), std::thread::current().id());
    let item = move |number: u32| async move {
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_ne!(std::thread::current().id(), serving);
        assert_eq!(Tenant::current(), tenant);
        cpu::compute(move || number).await
    };
    let one = |_| async move {
        let items = futures::stream::iter(0..5).map(item).buffered(3).boxed();
        let items = tenant.scope(async { cpu::offload_stream(items) }).await;
        assert_eq!(
            items.try_collect::<Vec<_>>().await.unwrap(),
            [0, 1, 2, 3, 4]
        );
    };
    futures::future::join_all((0..100).map(one)).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_memory_and_is_then_told_when_to_retry() {
    memory::install(memory::BUDGET_MIN).unwrap();
    let held = memory::reserve(40 << 20)
        .await
        .unwrap()
        .attach("content".into());
    let refused = memory::reserve(40 << 20).await.err().unwrap();
    assert!(memory::is_exhausted(&refused) && refused.fact("retry_after_ms").is_some());
    assert!(memory::reserve(1_000).await.is_ok());
    assert!(
        Tenant::new(1, 1)
            .scope(memory::reserve(40 << 20))
            .await
            .is_ok()
    );
    let nested = memory::within(40 << 20, memory::reserve(40 << 20));
    assert!(tokio::join!(biased; nested, async { drop(held) }).0.is_ok());
    let hopeless = memory::reserve(200 << 20).await.err().unwrap();
    assert_eq!(hopeless.fact("retry_after_ms"), None);
}

impl Shrink for Notify {
    fn shrink(&self) {
        self.notify_one();
    }
}

#[tokio::test]
async fn caches_shrink_when_the_process_is_large() {
    memory::install(memory::BUDGET_MIN).unwrap();
    let cache = memory::shrinking(Notify::new());
    let _large = std::hint::black_box(vec![1_u8; 200 << 20]);
    cache.notified().await;
    assert!(memory::is_under_pressure());
}

#[test]
fn a_cached_entry_expires_unless_it_is_read() {
    let cache = memory::Cache::new(100, 100, quick_cache::UnitWeighter);
    cache.insert("read", 1);
    cache.insert("unread", 2);
    for entries in [2, 1, 1] {
        cache.expire();
        assert_eq!((cache.entries(), cache.get(&"read")), (entries, Some(1)));
    }
}

#[test]
fn the_lowest_limit_of_a_cgroup_and_its_ancestors_applies() {
    let mounts = tempfile::tempdir().unwrap();
    for (file, text) in [
        ("pod/node/memory.max", "max\n"),
        ("pod/memory.max", "900\n"),
        ("pod/other/memory.high", "800\n"),
        ("memory/memory.limit_in_bytes", "700\n"),
    ] {
        let file = mounts.path().join(file);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
    }
    let limit = |groups| memory::system::cgroup_limit(groups, mounts.path());
    assert_eq!(limit("0::/pod/node\n"), Some(900));
    assert_eq!(limit("0::/pod/other\n"), Some(800));
    assert_eq!(limit("5:cpu:/\n4:memory:/docker/1f\n0::/\n"), Some(700));
    assert_eq!(limit("0::/\n"), None);
}
