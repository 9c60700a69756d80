//! Tests async mode in chosen situations.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nexus_kernel::{Kind, ObjectKey, Revision, Timestamp};
use nexus_testkit::metastore::support::{put, write};
use nexus_testkit::object_store::IF_ABSENT;
use tokio::time::{Instant, sleep, timeout};

use super::disk::body;
use super::world::{SharedRng, World};
use super::zones::{ZONE, value};
use crate::async_rows::FAILOVERS_MAX;
use crate::config::{ASYNC_LEASE, EARLY_ENTRIES_MAX, IDLE, TICK};
use crate::wire::{AsyncPeriod, Failovers};
use crate::{Leadership, ZoneCopies};

async fn open(world: &World, id: u64) -> (Leadership, ZoneCopies) {
    let leader = world.host(id).unwrap().lead_zone(ZONE, true).await.unwrap();
    world
        .stores(id, ZONE)
        .state()
        .unwrap()
        .1
        .is_lazy
        .store(true, Ordering::Relaxed);
    (
        leader.clone(),
        ZoneCopies::open(leader, Timestamp(1)).await.unwrap(),
    )
}

async fn take_over(world: &World, id: u64) -> (Leadership, ZoneCopies) {
    world.assign(ZONE, id, &[1, 2, 3]);
    open(world, id).await
}

/// Returns an async zone whose leader, member 3, has just been cut off after a long pause.
async fn cut_off() -> (Arc<World>, Leadership, ZoneCopies) {
    let world = World::new(SharedRng::without_delays(), 1 << 20, false).await;
    world.place(&[]).await;
    world.grow(3, 0).await;
    world.found_on(ZONE, &[3, 1, 2]).await.unwrap();
    let (leader, copies) = open(&world, 3).await;
    copies.set_async(true).await.unwrap();
    let kept = set(&leader, "kept").await.unwrap();
    sleep(2 * IDLE).await;
    assert_eq!(copies.progress(kept).await.unwrap(), (3, 3));
    world
        .weather
        .lock()
        .cut
        .extend([(3, 1), (3, 2), (1, 3), (2, 3)]);
    (world, leader, copies)
}

/// Returns `None` if the write has to wait.
async fn set(leader: &Leadership, text: &'static str) -> Option<Revision> {
    timeout(TICK, write(&leader.metastore(), [put("key", text)]))
        .await
        .ok()
}

async fn losses(copies: &ZoneCopies) -> Vec<(u64, Option<u64>)> {
    copies
        .losses()
        .await
        .iter()
        .map(|it| (it.first, it.last))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_failover_reports_exactly_the_lost_revisions() {
    for (crashes, recovers) in [(false, false), (true, false), (true, true)] {
        let (world, old, copies) = cut_off().await;
        let first = set(&old, "lost").await.unwrap();
        sleep(4 * TICK).await;
        let last = set(&old, "lost").await.unwrap();
        assert_eq!(copies.progress(last).await.unwrap(), (1, 3));
        let (behind, age) = copies.lags().await.unwrap()[0].behind.unwrap();
        assert!(behind == 2 && age >= 4 * TICK, "{behind} {age:?}");
        if crashes {
            world.restart(3).await;
        }
        if recovers {
            let epoch = world.assign(ZONE, 2, &[1, 2, 3]);
            world.host(2).unwrap().recover(ZONE, epoch).await.unwrap();
        }
        let (_, copies) = take_over(&world, 2).await;
        old.confirm_since(Instant::now()).await.unwrap_err();
        assert_eq!(losses(&copies).await, [(first.0, None)]);
        assert_eq!(
            copies.progress(last).await.unwrap_err().kind(),
            Kind::Conflict
        );

        world.weather.lock().cut.clear();
        world.move_to(ZONE, &[1, 2, 3]).await.unwrap();
        assert_eq!(losses(&copies).await, [(first.0, Some(last.0))]);
        copies.close().await.unwrap();
        let (back, copies) = take_over(&world, 3).await;
        assert_eq!(value(&world).await, "kept");
        assert_eq!(losses(&copies).await, [(first.0, Some(last.0))]);
        assert!(set(&back, "new").await > Some(last));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_returns_before_a_failover_loses_nothing() {
    let (world, leader, _copies) = cut_off().await;
    set(&leader, "early").await.unwrap();
    world.restart(3).await;
    world.weather.lock().cut.clear();
    let began = Instant::now();
    let (_, copies) = take_over(&world, 3).await;
    assert!(began.elapsed() < ASYNC_LEASE && copies.is_async());
    assert_eq!(value(&world).await, "early");
    assert_eq!(losses(&copies).await, []);
    drop(copies);
    sleep(4 * IDLE).await;
    assert!(!world.stores(3, ZONE).is_open.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn a_leader_waits_for_a_quorum_beyond_its_limits() {
    let (_world, leader, _copies) = cut_off().await;
    for _ in 0..EARLY_ENTRIES_MAX {
        set(&leader, "early").await.unwrap();
    }
    assert_eq!(set(&leader, "too many").await, None);

    let (_world, leader, _copies) = cut_off().await;
    sleep(ASYNC_LEASE).await;
    assert_eq!(set(&leader, "too late").await, None);

    let (_world, leader, _copies) = cut_off().await;
    let (rows, of_a_bucket) = (leader.metastore(), put(&b"\xffbucket/o/name"[..], ""));
    timeout(Duration::from_secs(1), write(&rows, [of_a_bucket]))
        .await
        .unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn contents_that_must_be_on_all_members_still_wait_for_them() {
    let (_world, leader, _copies) = cut_off().await;
    let key = ObjectKey::new("blob").unwrap();
    leader
        .objects()
        .put(&key, body("text".into()), IF_ABSENT)
        .await
        .unwrap();
    leader
        .objects_on_all()
        .put(&key, body("text".into()), IF_ABSENT)
        .await
        .unwrap_err();
}

#[test]
fn only_the_latest_failovers_are_remembered() {
    let mut failovers = Failovers::default();
    for kept in (0..).step_by(10).take(FAILOVERS_MAX + 1) {
        failovers.add(AsyncPeriod::default(), kept, 5, 0);
    }
    assert_eq!(
        [1, 10, 11, 15, 16].map(|it| failovers.skips(it)),
        [false, false, true, true, false]
    );
}

#[tokio::test(start_paused = true)]
async fn an_async_zone_stays_off_an_older_member() {
    let world = World::new(SharedRng::without_delays(), 1 << 20, false).await;
    world.place(&[]).await;
    world.grow(3, 0).await;
    world.found_on(ZONE, &[1, 2]).await.unwrap();
    world.weather.lock().older = Some(3);
    let (_leader, copies) = open(&world, 1).await;
    copies.check_versions().await.unwrap();
    copies.set_async(true).await.unwrap();
    let refusal = world.move_to(ZONE, &[1, 2, 3]).await.unwrap_err();
    assert!(refusal.message().contains("upgrade it"), "{refusal}");
    world.weather.lock().older = None;
    world.move_to(ZONE, &[1, 2, 3]).await.unwrap();
}
