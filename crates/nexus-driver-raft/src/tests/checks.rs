//! Tests the consistency checks that find members whose data has diverged.

use std::time::Duration;

use nexus_kernel::{Entry, Freshness, KeyRange, Metastore, ObjectKey, RestoreStep, Scan};
use nexus_testkit::metastore::support::{put, write};
use nexus_testkit::object_store::IF_ABSENT;
use tokio::time::sleep;

use super::disk::body;
use super::trouble::{fill_the_log, three};
use super::world::World;
use crate::state::{POSITION, read_blob};
use crate::wire::Finding;
use crate::{ROOT, ZoneDisk};

async fn check(world: &World, zone: &str) -> Vec<Finding> {
    let (leader, _) = world.leading().await;
    world.host(leader).unwrap().check(zone).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn blobs_that_are_damaged_or_missing_are_mended() {
    let (world, zone) = (three().await, "team");
    world.found(zone).await.unwrap();
    let keys = ["damaged", "missing", "lost"].map(|key| ObjectKey::new(key).unwrap());
    for key in &keys {
        let objects = world.leader_of(zone).await.objects();
        objects
            .put(key, body("content".into()), IF_ABSENT)
            .await
            .unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    for (id, key) in [(1, 0), (2, 0), (3, 1), (1, 2), (2, 2), (3, 2)] {
        let objects = world.stores(id, zone).objects();
        objects.delete(&keys[key]).await.unwrap();
        if key != 1 {
            objects
                .put(&keys[key], body("damaged".into()), IF_ABSENT)
                .await
                .unwrap();
        }
    }
    for (found, id) in check(&world, zone).await.into_iter().zip(1..) {
        assert_eq!(
            (found.mended, found.lost, found.is_quarantined),
            (1, 1, false)
        );
        for key in ["damaged", "missing"] {
            let blob = read_blob(&*world.stores(id, zone).objects(), key).await;
            assert_eq!(blob.unwrap().unwrap(), "content");
        }
    }
}

/// Changes a value of a stopped node, and nothing else: as a bug would, or a bit that flips before a checksum is made.
async fn falsify(world: &World, id: u64) {
    let stores = world.stores(id, ROOT);
    let (generation, old) = stores.state().unwrap();
    let page = old
        .scan(Scan::forward(KeyRange::prefix("a"), 10), Freshness::Local)
        .await
        .unwrap();
    let value = old.get(&POSITION, Freshness::Local).await.unwrap().unwrap();
    let mut rows = page.entries;
    rows[0].value.bytes = "false".into();
    rows.push(Entry {
        key: POSITION.to_vec().into(),
        value,
    });
    stores.discard_state(generation).await.unwrap();
    let (new, note) = (stores.open_state(generation).await.unwrap(), || "".into());
    let begin = RestoreStep::Begin {
        revision: page.revision,
        note: note(),
    };
    for step in [
        begin,
        RestoreStep::Rows { rows, note: note() },
        RestoreStep::Finish,
    ] {
        new.restore(step).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_rows_differ_is_quarantined_for_good() {
    let world = three().await;
    write(&world.leader().await.metastore(), [put("a", "1")]).await;
    let found = check(&world, ROOT).await;
    assert!(
        found
            .iter()
            .all(|one| one.checksum.len() == 32 && one.checksum == found[0].checksum)
    );
    fill_the_log(&world, ROOT).await;
    world
        .stores(3, ROOT)
        .state()
        .unwrap()
        .1
        .sync()
        .await
        .unwrap();
    world.crash(3).await;
    falsify(&world, 3).await;
    world.restart(3).await;
    sleep(Duration::from_secs(2)).await;

    let found = check(&world, ROOT).await;
    assert_eq!(
        Vec::from_iter(found.iter().map(|one| one.is_quarantined)),
        [false, false, true]
    );
    let (_, mut tasks) = world
        .nodes
        .lock()
        .get_mut(&3)
        .unwrap()
        .running
        .take()
        .unwrap();
    let stopped = tasks.join_next().await.unwrap().unwrap().unwrap_err();
    assert!(stopped.message().contains("quarantined"), "{stopped}");
    let refused = world.try_start(3, world.disk_of(3)).await.unwrap_err();
    assert_eq!(refused.message(), stopped.message());
    write(&world.leader().await.metastore(), [put("a", "2")]).await;
}
