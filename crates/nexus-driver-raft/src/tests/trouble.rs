//! Tests disk faults other than power loss, such as a flush that hangs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nexus_kernel::{Kind, ObjectKey, Outcome};
use nexus_testkit::metastore::support::{put, txn, write};
use nexus_testkit::object_store::IF_ABSENT;
use tokio::time::sleep;

use super::disk::body;
use super::world::{SharedRng, World};
use crate::log::Log;
use crate::state::{State, read_blob};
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
async fn a_node_that_has_lost_its_rows_does_not_start() {
    let world = three().await;
    fill_the_log(&world, ROOT).await;
    for id in [1, 2] {
        world.crash(id).await;
        let disk = world.stores(id, ROOT);
        disk.discard_state(disk.state().unwrap().0).await.unwrap();
        let (_, head, _) = Log::open(world.disk_of(id).log(), ROOT).await.unwrap();
        assert_eq!(
            State::open(disk, &head).await.err().unwrap().kind(),
            Kind::Corrupt
        );
    }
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
