//! Tests zones that have their own leader and replicas.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::try_join_all;
use nexus_kernel::{Freshness, Kind, Metastore, Op};
use nexus_testkit::metastore::support::{put, write};
use raft::eraftpb::{Message, MessageType};
use tokio::time::{sleep, timeout};

use super::disk::LISTED;
use super::trouble::fill_the_log;
use super::world::{SharedRng, World};
use super::zones::{ZONE, have_lead, set, value};
use crate::config::IDLE;
use crate::log::Log;
use crate::network::Envelope;
use crate::{Disk, REVISIONS_LEFT_OUT, Recovery};

const MOMENT: Duration = Duration::from_secs(3);

/// Returns a placed cluster with one zone, which the first of `voters` leads.
async fn placed(members: u64, voters: &[u64]) -> Arc<World> {
    let world = World::new(SharedRng::without_delays(), 4096, false).await;
    world.place(&[]).await;
    world.grow(members, 0).await;
    world.found_on(ZONE, voters).await.unwrap();
    set(&world, "1").await;
    world.tell_all();
    sleep(MOMENT).await;
    world
}

async fn stored_on(world: &World) -> Vec<u64> {
    world.tell_all();
    sleep(MOMENT).await;
    world
        .ids()
        .into_iter()
        .filter(|id| world.disk_of(*id).zone(ZONE).is_some())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_term_outlasts_moves_and_the_root_zones_term() {
    let world = placed(4, &[2, 1, 3]).await;
    let host = world.host(2).unwrap();
    let led = host.lead_zone(ZONE, true).await.unwrap();
    assert!(world.host(4).unwrap().follow(ZONE).await.is_err());
    assert_eq!(stored_on(&world).await, [1, 2, 3]);
    for voters in [&[2, 3, 4][..], &[2], &[1, 2, 3]] {
        have_lead(&world, voters[0]).await;
        world.move_to(ZONE, voters).await.unwrap();
        assert_eq!(stored_on(&world).await, voters);
        write(&led.metastore(), [put("key", "2")]).await;
        let findings = world.host(voters[0]).unwrap().check(ZONE).await.unwrap();
        assert_eq!(findings.len(), voters.len());
        assert!(findings.iter().all(|it| it.failure.is_none()));
    }
    world.restart(2).await;
    let late = world.host(2).unwrap().set_replicas(ZONE, 4, &[2]).await;
    assert_eq!(late.unwrap_err().kind(), Kind::Conflict);

    write(
        &world.leader().await.metastore(),
        [Op::Delete(format!("{LISTED}{ZONE}").into())],
    )
    .await;
    world.host(4).unwrap().assign(ZONE, None);
    sleep(2 * IDLE).await;
    assert!(!Log::exists(&*world.disk_of(4).log(), ZONE).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_lagging_member_takes_over_many_zones_quickly() {
    let world = placed(3, &[1]).await;
    let zones = Vec::from_iter((0..100).map(|it| it.to_string()));
    for zone in &zones {
        world.found_on(zone, &[1, 2, 3]).await.unwrap();
        world.leader_of(zone).await;
    }
    sleep(MOMENT).await;
    world.crash(3).await;
    for zone in &zones {
        write(&world.leader_of(zone).await.metastore(), [put("a", "1")]).await;
    }
    world.tell_all();
    world.crash(1).await;
    world.restart(3).await;
    // Member 2 still takes member 1 for the leader.
    for zone in &zones {
        world.assign(zone, 3, &[1, 2, 3]);
    }
    let host = world.host(3).unwrap();
    let leading = try_join_all(zones.iter().map(|zone| host.lead_zone(zone, true)));
    for led in timeout(Duration::from_millis(250), leading)
        .await
        .unwrap()
        .unwrap()
    {
        assert!(
            led.metastore()
                .get(b"a", Freshness::Linearizable)
                .await
                .unwrap()
                .is_some()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_voter_is_replaced_but_no_move_depends_on_a_dead_member() {
    let world = placed(5, &[1, 2, 3]).await;
    world.crash(3).await;
    world.crash(5).await;
    for voters in [&[1, 2, 5][..], &[1, 3]] {
        assert_eq!(
            world.move_to(ZONE, voters).await.unwrap_err().kind(),
            Kind::Unavailable
        );
        set(&world, "2").await;
    }
    for voters in [[1, 3, 4], [1, 2, 4]] {
        world.move_to(ZONE, &voters).await.unwrap();
    }
    world.restart(5).await;
    world.crash(1).await;
    world.assign(ZONE, 4, &[1, 2, 4]);
    assert_eq!(value(&world).await, "2");
}

#[tokio::test(start_paused = true)]
async fn an_erased_replica_elects_no_leader_under_the_old_membership() {
    let world = placed(3, &[1, 2, 3]).await;
    world.crash(3).await;
    set(&world, "2").await;
    world.move_to(ZONE, &[1]).await.unwrap();
    assert_eq!(stored_on(&world).await, [1, 3]);
    let term = world.leader_of(ZONE).await.number();
    world.crash(1).await;
    world.restart(3).await;
    // Member 2 is being added again, and a heartbeat refers to entries that it has erased.
    let message = Message {
        msg_type: MessageType::MsgHeartbeat,
        from: 1,
        to: 2,
        term,
        commit: 3,
        ..Message::default()
    };
    let envelope = Envelope {
        zone: ZONE.into(),
        message,
        declines: false,
        kept_by_all: 0,
        epoch: 4,
        recovered_at: 0,
        incarnations: Vec::new(),
    };
    world
        .host(2)
        .unwrap()
        .receive(envelope, "1".into())
        .await
        .unwrap();
    assert!(world.host(3).unwrap().lead_zone(ZONE, true).await.is_err());
    world.host(2).unwrap().replica(ZONE).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_returning_member_catches_up_and_then_idle_zones_cost_nothing() {
    let world = placed(3, &[2, 1, 3]).await;
    world.crash(3).await;
    set(&world, "2").await;
    sleep(3 * IDLE).await;
    world.restart(3).await;
    world.tell_all();
    sleep(4 * IDLE).await;
    let row = world
        .stores(3, ZONE)
        .state()
        .unwrap()
        .1
        .get(b"key", Freshness::Local)
        .await;
    assert_eq!(row.unwrap().unwrap().bytes, "2");
    let traffic = || [&world.letters, &world.calls].map(|it| it.load(Ordering::Relaxed));
    let before = traffic();
    world.tell_all();
    sleep(3 * IDLE).await;
    assert_eq!(traffic(), before);
}

#[tokio::test(start_paused = true)]
async fn former_replicas_do_not_disturb_a_recovered_zone() {
    let world = placed(3, &[1, 2, 3]).await;
    world.crash(3).await;
    let lost = write(
        &world.leader_of(ZONE).await.metastore(),
        [put("key", "lost")],
    )
    .await;
    world.crash(1).await;
    world.crash(2).await;
    world.restart(3).await;
    let (host, epoch) = (world.host(3).unwrap(), world.assign(ZONE, 3, &[1, 2, 3]));
    for _ in 0..2 {
        host.recover(ZONE, epoch).await.unwrap();
    }
    let led = host.lead_zone(ZONE, true).await.unwrap();
    world.restart(1).await;
    world.restart(2).await;
    for _ in 0..3 {
        world.host(1).unwrap().lead_zone(ZONE, true).await.unwrap();
    }
    // Member 2 is added while it still has its old replica.
    world.move_to(ZONE, &[2, 3]).await.unwrap();
    assert_eq!(
        write(&led.metastore(), [put("a", "1")]).await.0,
        lost.0 + REVISIONS_LEFT_OUT
    );
    assert_eq!(stored_on(&world).await, [2, 3]);
    world.assign(ZONE, 2, &[2, 3]);
    assert_eq!(value(&world).await, "1");
    led.ended().await;
}

#[tokio::test(start_paused = true)]
async fn a_recovered_cluster_keeps_the_zones_that_the_survivor_has() {
    let world = placed(3, &[1, 3]).await;
    world.found_on("moved", &[1, 3]).await.unwrap();
    world.move_to("moved", &[1]).await.unwrap();
    world.tell_all();
    fill_the_log(&world, crate::ROOT).await;
    for id in 1..=3 {
        world.crash(id).await;
    }
    let disk = world.disk_of(3);
    let recovery = Recovery::plan(&*disk).await.unwrap();
    assert_eq!(recovery.lost, ["moved"]);
    recovery.apply(&*disk).await.unwrap();
    world.restart(3).await;
    world.assign(ZONE, 3, &[1, 3]);
    world.move_to(ZONE, &[3]).await.unwrap();
    assert_eq!(value(&world).await, "1");
}

#[tokio::test(start_paused = true)]
async fn a_damaged_replica_is_rebuilt_without_costing_the_root_leadership() {
    let world = placed(3, &[1, 3]).await;
    let (root, led) = (world.leader().await, world.leader_of(ZONE).await);
    world.crash(3).await;
    world
        .stores(1, ZONE)
        .state()
        .unwrap()
        .1
        .is_damaged
        .store(true, Ordering::Relaxed);
    led.metastore()
        .get(b"key", Freshness::Local)
        .await
        .unwrap_err();
    sleep(MOMENT).await;
    assert_eq!(root.replica.placement.lock().damaged_zones(), [ZONE]);
    world.restart(3).await;
    assert_eq!(stored_on(&world).await, [1, 3]);
    assert_eq!(value(&world).await, "1");
    root.confirm().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_spare_replaces_a_voter_which_leaves_once_no_zone_needs_it() {
    let world = placed(11, &[11, 2]).await;
    let root = world.leader().await;
    let members = || root.replica.members.borrow().clone();
    assert_eq!(members().members.iter().filter(|it| it.is_spare).count(), 2);
    let full = world.join(&root, 12, false).await.unwrap_err();
    assert_eq!(full.kind(), Kind::Conflict);
    assert_eq!(full.fact("limit"), Some("11"));
    world
        .host(11)
        .unwrap()
        .root
        .health
        .borrow()
        .check_ready()
        .unwrap();
    root.replica
        .until(|group| group.remove(2))
        .await
        .unwrap_err();
    set(&world, "2").await;
    world.move_to(ZONE, &[11, 3]).await.unwrap();
    root.replica.until(|group| group.remove(2)).await.unwrap();
    assert_eq!(
        (members().voters().count(), members().members.len()),
        (9, 10)
    );
    assert_eq!(
        world.host(1).unwrap().begin_placement(&root).await.unwrap(),
        [1]
    );
}
