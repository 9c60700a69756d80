//! Runs the coordinator against simulated nodes, in simulated time.

use nexus_api::{MoveZone, ZonePlacement, ask};
use nexus_kernel::{Op, Result, Txn};

use crate::{Replicas, shown};
use world::{World, pass};

mod world;

#[track_caller]
fn assert_even(counts: &[u64], within: u64) {
    let gap = counts.iter().max().unwrap() - counts.iter().min().unwrap();
    assert!(gap <= within, "{counts:?}");
}

async fn move_to(world: &World, to: &str, recover: bool) -> Result<ZonePlacement> {
    let to = to.split_whitespace().map(String::from).collect();
    world
        .coordinator()
        .move_zone(ask!(MoveZone {
            name: "z0".into(),
            to,
            recover
        }))
        .await
}

#[tokio::test(start_paused = true)]
async fn a_new_node_gets_its_share_across_changes_of_the_coordinator_and_then_nothing_moves() {
    let mut world = World::of("------", Replicas::Auto).with_zones(60).await;
    assert_even(&world.shares().0, 2);
    assert_even(&world.shares().1, 2);
    world.add_node('-');
    for node in 2..5 {
        tokio::time::sleep(std::time::Duration::from_millis(4_400)).await;
        world.elect(node).await;
    }
    pass(60).await;
    let (leads, stores) = world.shares();
    assert_even(&leads, 2);
    assert_even(&stores, 2);
    assert_eq!(stores.iter().sum::<u64>(), 180);
    let orders = world.state.lock().orders;
    pass(30).await;
    assert_eq!(world.state.lock().orders, orders);
    assert!(world.state.lock().copies_max <= 4);
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_loses_its_leaders_at_once_and_its_replicas_later_within_its_domain() {
    let world = World::of("aabbcc", Replicas::Auto).with_zones(12).await;
    let stored = world.shares().1[5];
    world.change(6, |node| node.is_down = true);
    pass(3).await;
    assert_eq!((world.shares().0[5], world.shares().1[5]), (0, stored));
    assert!(world.warnings().contains("fewer running replicas"));
    pass(25).await;
    assert_eq!(world.shares().1[4..], [12, 0]);
    assert_eq!(world.warnings(), "");
}

#[tokio::test(start_paused = true)]
async fn a_busy_zone_gets_a_node_to_itself() {
    let world = World::of("---", Replicas::InDatabase).with_zones(9).await;
    world.state.lock().requests.insert("z0".into(), 1_000);
    pass(30).await;
    let nodes = world.coordinator().placement().nodes;
    let busiest = nodes
        .iter()
        .max_by_key(|it| it.requests_per_second)
        .unwrap();
    assert_eq!(busiest.leads, 1, "{nodes:?}");
}

#[tokio::test(start_paused = true)]
async fn zones_in_use_stay_for_the_balancer_but_leave_a_drained_or_removed_node() {
    let world = World::of("---", Replicas::Auto).with_zones(9).await;
    world.state.lock().are_busy = true;
    world.add_node('-');
    pass(30).await;
    assert_eq!(world.shares().0[3], 0);
    world.change(2, |node| node.report.is_drained = true);
    world.coordinator().until_evacuated(2).await;
    assert_eq!(world.shares().0[1], 0);
    world.change(2, |node| node.member.is_leaving = true);
    pass(25).await;
    assert_eq!(world.shares().1, [9, 0, 9, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_move_is_kept_and_an_impossible_one_is_refused_with_the_reason() {
    let world = World::of("-------", Replicas::Auto).with_zones(1).await;
    let moved = move_to(&world, "n4 n2 n3", false).await.unwrap();
    assert_eq!(
        (&moved.leader, &moved.replicas[..]),
        (&shown(4), &[2, 3, 4].map(shown)[..])
    );
    world.change(5, |node| node.report.spare_bytes = Some(1 << 20));
    world.change(6, |node| node.member.is_witness = true);
    world.change(7, |node| node.is_down = true);
    pass(3).await;
    for (to, reason) in [
        ("n5", "disk space"),
        ("n6", "witness"),
        ("n7", "is down"),
        ("n8", "no such node"),
        ("n1 n1", "once"),
        ("n1 n2 n3 n4", "no more nodes"),
    ] {
        let refusal = move_to(&world, to, false).await.unwrap_err();
        assert!(refusal.message().contains(reason), "{refusal}");
    }
    assert_eq!(
        world.coordinator().placement().zones[0].pinned_to,
        moved.pinned_to
    );
    assert!(
        move_to(&world, "", false)
            .await
            .unwrap()
            .pinned_to
            .is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn a_zone_without_a_quorum_waits_for_an_explicit_recovery() {
    let world = World::of("-----", Replicas::Auto).with_zones(1).await;
    move_to(&world, "n3 n4 n5", false).await.unwrap();
    assert!(
        move_to(&world, "n5", true)
            .await
            .unwrap_err()
            .message()
            .contains("has a quorum")
    );
    world.change(3, |node| node.is_down = true);
    world.change(4, |node| node.is_down = true);
    pass(30).await;
    assert_eq!(world.coordinator().counts().unavailable, 1);
    assert!(
        move_to(&world, "n1", false)
            .await
            .unwrap_err()
            .message()
            .contains("--recover")
    );
    assert!(
        move_to(&world, "n1", true)
            .await
            .unwrap_err()
            .message()
            .contains("surviving")
    );
    move_to(&world, "n5", true).await.unwrap();
    pass(2).await;
    assert_eq!(world.shares().1, [1, 1, 0, 0, 1]);
}

#[tokio::test(start_paused = true)]
async fn zones_spread_once_all_members_are_upgraded_and_keep_their_replicas() {
    let world = World::of("-----", Replicas::Auto);
    world.change(5, |node| node.is_old = true);
    for (node, value) in [(1, "all"), (2, "quorum")] {
        world.change(node, |it| {
            it.report.profile.settings = [("cluster.copies".into(), value.into())].into();
        });
    }
    let world = world.with_zones(9).await;
    pass(10).await;
    assert_eq!(world.shares().0, [9, 0, 0, 0, 0]);
    assert!(world.warnings().contains("n5 runs an older version"));
    assert!(
        world
            .warnings()
            .contains(r#"cluster.copies is "quorum" instead of "all""#)
    );
    world.change(5, |node| node.is_old = false);
    pass(30).await;
    assert_even(&world.shares().0, 1);
    assert_eq!(world.shares().1, [9; 5]);
}

#[tokio::test(start_paused = true)]
async fn a_row_of_placement_format_1_is_read() {
    let row = br#"{"epoch":7,"leader":2,"replicas":[1,2,3],"holders":[1,2,3,4],"goal":[4,2,3],"pinned":[4],"former_replicas":0,"closed":{"until":9,"store":""},"bytes":5}"#;
    let mut world = World::of("----", Replicas::Auto);
    let ops = vec![Op::Put(b"\xffplacement/1/z0"[..].into(), row[..].into())];
    _ = world
        .rows
        .commit(Txn {
            ops,
            ..Txn::default()
        })
        .await
        .unwrap();
    world.list("z0");
    world.elect(1).await;
    pass(3).await;
    assert_eq!(world.shares(), (vec![0, 0, 0, 1], vec![0, 1, 1, 1]));
}

#[tokio::test(start_paused = true)]
async fn zones_that_cannot_be_copied_do_not_keep_the_others_waiting() {
    let world = World::of("-", Replicas::Auto).with_zones(10).await;
    world.state.lock().broken = (0..9).map(|number| format!("z{number}")).collect();
    world.add_node('-');
    pass(40).await;
    assert_eq!(world.coordinator().placement().zones[9].replicas.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_removal_waits_for_a_node_instead_of_giving_up_the_quorum() {
    let world = World::of("---", Replicas::Auto).with_zones(1).await;
    world.change(2, |node| node.is_down = true);
    pass(3).await;
    world.change(3, |node| node.member.is_leaving = true);
    pass(3).await;
    assert_eq!(world.shares().1, [1, 1, 1]);
    world.add_node('-');
    pass(3).await;
    assert_eq!(world.shares().1, [1, 1, 0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_zone_that_was_brought_elsewhere_returns_to_its_pin_when_it_is_free() {
    let world = World::of("----", Replicas::Auto).with_zones(1).await;
    move_to(&world, "n4 n2 n3", false).await.unwrap();
    world.state.lock().are_busy = true;
    world.coordinator().bring("z0", 1).await.unwrap();
    pass(10).await;
    assert_eq!(world.shares().0, [1, 0, 0, 0]);
    world.state.lock().are_busy = false;
    pass(45).await;
    assert_eq!(world.shares(), (vec![0, 0, 0, 1], vec![0, 1, 1, 1]));
}

#[tokio::test(start_paused = true)]
async fn replicas_are_given_up_only_when_all_nodes_agree() {
    let world = World::of("---", Replicas::Exactly(1));
    let set = |world: &World, count: &str| {
        world.change(2, |it| {
            it.report.profile.settings = [("cluster.replicas".into(), count.into())].into();
        });
    };
    set(&world, "auto");
    let world = world.with_zones(2).await;
    pass(10).await;
    assert_eq!(world.shares().1, [2, 2, 2]);
    set(&world, "1");
    pass(10).await;
    assert_eq!(world.shares().1.iter().sum::<u64>(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_pin_forgets_a_removed_node() {
    let world = World::of("----", Replicas::Auto).with_zones(1).await;
    move_to(&world, "n4 n2", false).await.unwrap();
    world.change(4, |node| node.member.is_leaving = true);
    pass(5).await;
    world.state.lock().nodes.remove(&4);
    pass(1).await;
    assert_eq!(
        world.coordinator().placement().zones[0].pinned_to,
        [shown(2)]
    );
}

#[tokio::test(start_paused = true)]
async fn zones_that_are_created_at_once_go_to_different_nodes() {
    let world = World::of("------", Replicas::Auto).with_zones(0).await;
    (0..12).for_each(|number| world.list(&format!("z{number}")));
    world.coordinator().relist().await.unwrap();
    assert_even(&world.shares().0, 2);
    assert_even(&world.shares().1, 2);
}

#[tokio::test(start_paused = true)]
async fn a_creation_waits_for_its_nodes_although_another_has_listed_its_zone() {
    let world = World::of("---", Replicas::Auto).with_zones(0).await;
    world.change(2, |it| it.is_slow = true);
    world.list("new");
    let create = async || {
        world.coordinator().relist().await.unwrap();
        world.state.lock().nodes[&2].table.find("new").is_some()
    };
    assert_eq!(tokio::join!(create(), create()), (true, true));
}
