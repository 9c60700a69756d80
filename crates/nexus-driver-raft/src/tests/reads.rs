//! Tests follower reads, leases, and the replication of file contents to all members.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{
    AfterCommit, CommitObserver, Freshness, Kind, Metastore, ObjectKey, Op, Revision,
};
use nexus_testkit::metastore::support::{put, txn, write};
use nexus_testkit::object_store::IF_ABSENT;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::disk::body;
use super::trouble::{fill_the_log, three};
use super::world::World;
use crate::state::read_blob;
use crate::{ROOT, ZoneDisk};

/// A commit observer that accepts every commit except one that starts with a put of `stop`.
#[derive(Default)]
struct RecordingObserver(Arc<Mutex<Vec<Option<Revision>>>>);

impl CommitObserver for RecordingObserver {
    fn before(&self, ops: &[Op]) -> Option<AfterCommit> {
        let told = Arc::clone(&self.0);
        (ops[0] != put("stop", ""))
            .then(|| Box::new(move |applied| told.lock().push(applied)) as AfterCommit)
    }
}

async fn value(rows: &Arc<dyn Metastore>, key: &str) -> Option<String> {
    let value = rows.get(key.as_bytes(), Freshness::Local).await.unwrap()?;
    Some(String::from_utf8(value.bytes.into()).unwrap())
}

fn cut_off(world: &World, id: u64) {
    let both_ways = (1..=3).flat_map(|other| [(id, other), (other, id)]);
    world.weather.lock().cut.extend(both_ways);
}

#[tokio::test(start_paused = true)]
async fn a_follower_stays_at_the_last_state_that_its_observer_could_follow() {
    let world = three().await;
    let (leader, following) = (
        world.leader().await.metastore(),
        world.host(2).unwrap().follow(ROOT).await.unwrap(),
    );
    let (rows, told) = (
        following.metastore(),
        Arc::new(RecordingObserver::default()),
    );
    rows.observe(told.clone()).await.unwrap();
    let revision = write(&leader, [put("a", "1")]).await;
    following.confirm().await.unwrap();
    assert_eq!(*told.0.lock(), [Some(revision)]);
    assert_eq!(
        rows.commit(txn([], [put("a", "own")]))
            .await
            .unwrap_err()
            .kind(),
        Kind::Unsupported
    );

    write(&leader, [put("stop", ""), put("a", "2")]).await;
    following.confirm().await.unwrap_err();
    assert_eq!(
        (value(&rows, "a").await, value(&rows, "s").await),
        (Some("1".into()), None)
    );
    let anew = world.host(2).unwrap().follow(ROOT).await.unwrap();
    assert_eq!(value(&anew.metastore(), "a").await.unwrap(), "2");
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_cut_off_answers_only_who_allows_it_to_be_behind() {
    let world = three().await;
    let before = Instant::now();
    sleep(Duration::from_millis(1)).await;
    let following = world.host(3).unwrap().follow(ROOT).await.unwrap();
    cut_off(&world, 3);
    fill_the_log(&world, ROOT).await;
    following.confirm_since(before).await.unwrap();
    following.confirm_since(Instant::now()).await.unwrap_err();
    // It catches up by a snapshot, of which no observer is told.
    world.weather.lock().cut.clear();
    following.ended().await;
    following.confirm_since(before).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_lease_ends_before_another_node_leads() {
    let world = three().await;
    sleep(Duration::from_secs(1)).await;
    let (id, old) = world.leading().await;
    cut_off(&world, id);
    let mut answered = 0;
    while old.confirm_by_lease(Instant::now()).await.is_ok() {
        assert_eq!(world.leaders().len(), 1);
        answered += 1;
        sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(answered, 30);
}

#[tokio::test(start_paused = true)]
async fn a_content_for_all_nodes_is_acknowledged_only_when_all_have_it() {
    let (world, key) = (three().await, |name| ObjectKey::new(name).unwrap());
    let leader = world.leader().await;
    let objects = leader.objects_on_all();
    objects
        .put(&key("all"), body("1".into()), IF_ABSENT)
        .await
        .unwrap();
    world.crash(3).await;
    let refused = objects.put(&key("two"), body("2".into()), IF_ABSENT).await;
    assert_eq!(refused.unwrap_err().fact("node"), Some("3"));
    leader
        .objects()
        .put(&key("quorum"), body("3".into()), IF_ABSENT)
        .await
        .unwrap();
    world.restart(3).await;
    objects
        .put(&key("two"), body("2".into()), IF_ABSENT)
        .await
        .unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(
        read_blob(&*world.stores(3, ROOT).objects(), "two")
            .await
            .unwrap()
            .unwrap(),
        "2"
    );
}
