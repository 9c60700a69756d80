//! Tests the replication of zones other than the root zone.

use std::sync::atomic::Ordering;
use std::time::Duration;

use nexus_kernel::{Freshness, Kind, Metastore, Op};
use nexus_testkit::metastore::support::{put, txn, write};
use tokio::time::sleep;

use super::disk::LISTED;
use super::trouble::{fill_the_log, three};
use super::world::{SharedRng, World};
use crate::config::IDLE;
use crate::log::Log;
use crate::{Disk, REVISIONS_LEFT_OUT, Recovery};

pub(super) const ZONE: &str = "team";

pub(super) async fn set(world: &World, value: &'static str) {
    write(
        &world.leader_of(ZONE).await.metastore(),
        [put("key", value)],
    )
    .await;
}

pub(super) async fn value(world: &World) -> String {
    let rows = world.leader_of(ZONE).await.metastore();
    let value = rows.get(b"key", Freshness::Linearizable).await.unwrap();
    String::from_utf8(value.unwrap().bytes.into()).unwrap()
}

pub(super) async fn have_lead(world: &World, id: u64) {
    let hand_over = move |group: &mut crate::group::Group| group.hand_over(Some(id));
    while world.leader().await.replica.until(hand_over).await.is_err() {}
}

#[tokio::test(start_paused = true)]
async fn an_idle_zone_is_silent_and_closed_where_nobody_holds_it() {
    let world = three().await;
    world.found(ZONE).await.unwrap();
    let held = world.leader_of(ZONE).await;
    write(&held.metastore(), [put("key", "1")]).await;
    sleep(Duration::from_secs(2)).await;
    let letters = world.letters.load(Ordering::Relaxed);
    sleep(3 * IDLE).await;
    assert_eq!(world.letters.load(Ordering::Relaxed), letters);
    let open = || {
        (1..=3)
            .filter(|id| world.stores(*id, ZONE).is_open.load(Ordering::Relaxed))
            .count()
    };
    assert_eq!(open(), 1);

    write(&held.metastore(), [put("key", "2")]).await;
    drop(held);
    sleep(3 * IDLE).await;
    assert_eq!(open(), 0);
    assert_eq!(value(&world).await, "2");
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_that_has_never_heard_of_a_zone_comes_to_lead_it() {
    let world = three().await;
    world.crash(3).await;
    world.found(ZONE).await.unwrap();
    set(&world, "1").await;
    sleep(2 * IDLE + IDLE / 10).await;
    world.restart(3).await;
    sleep(Duration::from_secs(2)).await;
    have_lead(&world, 3).await;
    world.crash(1).await;
    assert!(world.disk_of(3).zone(ZONE).is_none());
    assert_eq!(value(&world).await, "1");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_catches_up_in_a_zone_that_nobody_uses() {
    let world = three().await;
    world.found(ZONE).await.unwrap();
    world.crash(3).await;
    set(&world, "1").await;
    sleep(3 * IDLE).await;
    world.restart(3).await;
    sleep(3 * IDLE).await;
    let (_, rows) = world.stores(3, ZONE).state().unwrap();
    assert!(rows.get(b"key", Freshness::Local).await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_witness_passes_on_a_zone_that_began_while_the_second_node_was_away() {
    let world = World::new(SharedRng::without_delays(), 4096, false).await;
    world.grow(3, 1).await;
    world.crash(2).await;
    world.found(ZONE).await.unwrap();
    set(&world, "1").await;
    world.crash(1).await;
    world.restart(2).await;
    assert_eq!(value(&world).await, "1");
}

/// The new node never gets all of one zone.
#[tokio::test(start_paused = true)]
async fn a_new_node_votes_in_no_zone_before_it_has_all() {
    let world = World::new(SharedRng::without_delays(), 4096, false).await;
    for zone in [ZONE, "stuck"] {
        world.found(zone).await.unwrap();
        fill_the_log(&world, zone).await;
    }
    let stuck = world.stores(1, "stuck").state().unwrap().1;
    let mut snapshots = Vec::new();
    while let Ok(snapshot) = stuck.snapshot().await {
        snapshots.push(snapshot);
    }
    world.join(&world.leader().await, 2, false).await.unwrap();
    sleep(IDLE).await;
    world.crash(2).await;
    set(&world, "1").await;
    while world
        .leader()
        .await
        .replica
        .until(|group| group.remove(2))
        .await
        .is_err()
    {}
}

#[tokio::test(start_paused = true)]
async fn a_closed_zone_moves_with_the_members() {
    let world = World::new(SharedRng::without_delays(), 4096, false).await;
    world.found(ZONE).await.unwrap();
    set(&world, "1").await;
    sleep(3 * IDLE).await;
    world.grow(3, 0).await;
    for id in [1, 2] {
        // A real node stops as soon as the root zone has removed it.
        let (mut members, stopping) = (world.host(3).unwrap().root.members, world.clone());
        tokio::spawn(async move {
            drop(
                members
                    .wait_for(|members| members.removed.contains(&id))
                    .await,
            );
            stopping.crash(id).await;
        });
        while world
            .leader()
            .await
            .replica
            .until(move |group| group.remove(id))
            .await
            .is_err()
        {}
        world.crash(id).await;
    }
    assert_eq!(value(&world).await, "1");
}

#[tokio::test(start_paused = true)]
async fn a_destroyed_zone_is_erased_also_by_a_node_that_was_away() {
    let world = three().await;
    for zone in [ZONE, "stays"] {
        world.found(zone).await.unwrap();
        fill_the_log(&world, zone).await;
    }
    world.crash(3).await;
    let unlist = Op::Delete(format!("{LISTED}{ZONE}").into());
    write(&world.leader().await.metastore(), [unlist]).await;
    world.restart(3).await;
    sleep(3 * IDLE).await;
    let (leader, root) = world.leading().await;
    let unknown = world.host(leader).unwrap().lead(&root, ZONE, true).await;
    assert_eq!(unknown.err().unwrap().kind(), Kind::NotFound);
    for disk in (1..=3).map(|id| world.disk_of(id)) {
        assert!(disk.zone(ZONE).is_none() && !Log::exists(&*disk.log(), ZONE).await.unwrap());
        assert!(disk.zone("stays").is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn an_id_that_is_a_path_opens_nothing() {
    let host = three().await.host(1).unwrap();
    for id in ["../x", "a/b", ".", "a\0"] {
        assert_eq!(
            host.blob(id, "key").await.unwrap_err().kind(),
            Kind::InvalidArgument
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_term_that_is_lent_again_ends_for_who_had_it() {
    let world = three().await;
    world.found(ZONE).await.unwrap();
    let (id, root) = world.leading().await;
    let host = world.host(id).unwrap();
    let first = host.lead(&root, ZONE, true).await.unwrap();
    let second = host.lead(&root, ZONE, true).await.unwrap();
    let late = first.metastore().commit(txn([], [put("key", "1")])).await;
    assert_eq!(late.unwrap_err().kind(), Kind::Unavailable);
    have_lead(&world, id % 3 + 1).await;
    second.ended().await;
}

/// The witness has to keep all that the second node lacks, however long its log is by that.
#[tokio::test(start_paused = true)]
async fn what_only_a_witness_has_left_is_not_lost() {
    let world = World::new(SharedRng::without_delays(), 4096, false).await;
    world.found(ZONE).await.unwrap();
    world.grow(3, 1).await;
    have_lead(&world, 1).await;
    world.crash(2).await;
    for zone in [crate::ROOT, ZONE] {
        fill_the_log(&world, zone).await;
    }
    set(&world, "last").await;
    world.crash(1).await;
    world.restart(2).await;
    assert_eq!(value(&world).await, "last");
    let (_, rows) = world.stores(3, ZONE).state().unwrap();
    assert_eq!(crate::state::revision_of(&*rows).await.unwrap().0, 0);
}

#[tokio::test(start_paused = true)]
async fn a_recovered_node_has_all_zones_and_uses_no_revision_again() {
    let world = three().await;
    world.found(ZONE).await.unwrap();
    set(&world, "1").await;
    sleep(Duration::from_secs(1)).await;
    world.crash(3).await;
    let lost = write(&world.leader_of(ZONE).await.metastore(), [put("key", "2")]).await;
    world.crash(1).await;
    world.crash(2).await;
    let disk = world.disk_of(3);
    Recovery::plan(&*disk)
        .await
        .unwrap()
        .apply(&*disk)
        .await
        .unwrap();
    world.restart(3).await;
    assert_eq!(value(&world).await, "1");
    let next = write(&world.leader_of(ZONE).await.metastore(), [put("key", "3")]).await;
    assert_eq!(next.0, lost.0 + REVISIONS_LEFT_OUT);
}
