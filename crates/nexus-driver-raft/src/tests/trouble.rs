//! Tests disk faults other than power loss, such as a flush that hangs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nexus_kernel::{Freshness, Kind, Metastore, ObjectKey, Outcome, Revision};
use nexus_testkit::metastore::support::{put, txn, write};
use nexus_testkit::object_store::IF_ABSENT;
use tokio::time::sleep;

use super::disk::body;
use super::world::{SharedRng, World};
use crate::log::Log;
use crate::state::read_blob;
use crate::{Disk, ROOT, ZoneDisk};

pub(super) async fn three() -> Arc<World> {
    let world = World::new(SharedRng::without_delays(), 4096, false).await;
    world.grow(3, 0).await;
    world
}

/// Commits enough entries for the start of the Raft log to be truncated.
pub(super) async fn fill_the_log(world: &World, zone: &str) {
    for _ in 0..100 {
        write(&world.leader_of(zone).await.metastore(), [put("a", "1")]).await;
    }
    sleep(Duration::from_secs(2)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_hangs_makes_way() {
    let world = three().await;
    let (id, leader) = world.leaders().remove(0);
    world.nodes.lock()[&id]
        .disk
        .drive
        .hangs
        .store(true, Ordering::Relaxed);
    let hung = leader.metastore().commit(txn([], [put("a", "1")])).await;
    assert_eq!(hung.unwrap_err().outcome(), Outcome::Unknown);
    write(&world.leader().await.metastore(), [put("a", "2")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_lost_its_rows_starts_only_once_it_can_fetch_them() {
    let world = three().await;
    fill_the_log(&world, ROOT).await;
    for id in [1, 2, 3] {
        world.crash(id).await;
    }
    for id in [1, 2] {
        world.stores(id, ROOT).lose_rows();
        let refused = world.try_start(id, world.disk_of(id)).await.unwrap_err();
        assert_eq!(refused.kind(), Kind::Corrupt);
    }
    for id in [3, 1, 2] {
        world.restart(id).await;
        sleep(Duration::from_secs(2)).await;
    }
    world.crash(3).await;
    let rows = world.leader().await.metastore();
    let row = rows.get(b"a", Freshness::Linearizable).await.unwrap();
    assert_eq!(row.unwrap().revision, Revision(100));
}

#[tokio::test(start_paused = true)]
async fn a_rebuilt_replica_keeps_the_entries_that_only_it_still_has() {
    let world = three().await;
    world.found("team").await.unwrap();
    fill_the_log(&world, "team").await;
    world.crash(3).await;
    write(
        &world.leader_of("team").await.metastore(),
        [put("b", "acknowledged")],
    )
    .await;
    world.lose(1).await;
    world.crash(2).await;
    world.stores(2, "team").lose_rows();
    for id in [2, 3] {
        world.restart(id).await;
    }
    drop(world.host(2).unwrap().replica("team").await);
    sleep(Duration::from_secs(5)).await;
    let rows = world.leader_of("team").await.metastore();
    let row = rows.get(b"b", Freshness::Linearizable).await.unwrap();
    assert_eq!(row.unwrap().bytes, "acknowledged");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_reads_damage_steps_down_and_says_so_until_it_is_rebuilt() {
    let world = three().await;
    world.found("team").await.unwrap();
    fill_the_log(&world, "team").await;
    let (rows, host) = (
        world.leader_of("team").await.metastore(),
        world.host(1).unwrap(),
    );
    let stores = world.stores(1, "team");
    stores
        .state()
        .unwrap()
        .1
        .is_damaged
        .store(true, Ordering::Relaxed);
    // The first attempt to rebuild fails, which leaves time to look.
    world.disk_of(1).drive.fails.store(true, Ordering::Relaxed);
    let refused = rows.get(b"a", Freshness::Local).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::Unavailable);
    world.weather.lock().cut.extend([(1, 3)]);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(host.root.health.borrow().damaged_zones, 1);
    assert_eq!(world.leading().await.0, 2);
    write(&world.leader_of("team").await.metastore(), [put("a", "2")]).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(host.root.health.borrow().damaged_zones, 0);
    let row = stores.state().unwrap().1.get(b"a", Freshness::Local).await;
    assert_eq!(row.unwrap().unwrap().bytes, "2");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_takes_no_blob_away_that_the_leader_has_lost() {
    let (world, key) = (three().await, ObjectKey::new("blob").unwrap());
    let leader = world.leader().await;
    leader
        .objects()
        .put(&key, body("only copy".into()), IF_ABSENT)
        .await
        .unwrap();
    fill_the_log(&world, ROOT).await;
    world.crash(3).await;
    let before = world.stores(3, ROOT).state().unwrap().0;
    leader.replica.stores.objects().delete(&key).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    fill_the_log(&world, ROOT).await;
    world.restart(3).await;
    sleep(Duration::from_secs(5)).await;
    let disk = world.stores(3, ROOT);
    assert!(disk.state().unwrap().0 > before);
    assert_eq!(
        read_blob(&*disk.objects(), "blob").await.unwrap().unwrap(),
        "only copy"
    );
}

#[tokio::test(start_paused = true)]
async fn the_log_keeps_flushed_entries_only_while_a_member_lacks_them() {
    let world = World::new(SharedRng::without_delays(), 256 << 10, false).await;
    world.grow(3, 0).await;
    let kept_after_300 = async || {
        for _ in 0..3 {
            fill_the_log(&world, ROOT).await;
        }
        let kept = async |id| {
            Log::open(world.disk_of(id).log(), ROOT)
                .await
                .unwrap()
                .2
                .len()
        };
        [kept(1).await, kept(2).await]
    };
    assert!(kept_after_300().await.iter().all(|kept| *kept < 200));
    world.crash(3).await;
    let generation = world.stores(3, ROOT).state().unwrap().0;
    assert!(kept_after_300().await.iter().all(|kept| *kept >= 300));
    world.restart(3).await;
    assert!(kept_after_300().await.iter().all(|kept| *kept < 200));
    assert_eq!(
        world.stores(3, ROOT).state().unwrap().0,
        generation,
        "no snapshot was needed"
    );
}
