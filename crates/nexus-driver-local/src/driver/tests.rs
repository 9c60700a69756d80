//! Tests the path from a call to the write-ahead log. The tests drive the log writer directly,
//! without its thread.

use futures::poll;
use nexus_kernel::Kind;
use nexus_service_api::SystemClock;
use nexus_testkit::object_store::{IF_ABSENT, body, key, read};

use super::*;
use crate::disk::sim::SimDisk;
use crate::queue::Taken;
use crate::segments::STEP_BYTES;
use crate::wal::WalWriter;

fn without_threads() -> (Arc<LocalObjectStore>, WalWriter) {
    let config = LocalConfig::new("");
    let queue = Arc::new(Queue::new(config.queue_bytes_max));
    let (core, journal) = recovery::open(config, Arc::new(SimDisk::new()), 0).unwrap();
    let store = LocalObjectStore {
        core,
        queue,
        clock: Arc::new(SystemClock),
    };
    (Arc::new(store), journal)
}

fn commit_what_waits(store: &LocalObjectStore, journal: &mut WalWriter) {
    match store.queue.take() {
        Taken::Group(group) => journal.commit(group),
        nothing => panic!("nothing waits for the journal: {nothing:?}"),
    }
}

/// Puts must leave a reserve of free disk space, which deletions may use.
#[tokio::test]
async fn a_nearly_full_disk_takes_deletions_and_no_contents() {
    const RESERVE: u64 = 1 << 20;
    let (disk, config) = (SimDisk::new(), LocalConfig::new(""));
    let opened = Arc::new(disk.clone());
    let store = LocalObjectStore::open_on(opened, config, Arc::new(SystemClock), RESERVE).unwrap();
    let (small, large) = (key("small"), key("large"));
    store.put(&small, body("x"), IF_ABSENT).await.unwrap();
    disk.set_free(RESERVE - 1);
    let again = store.put(&small, body("x"), IF_ABSENT).await;
    assert_eq!(again.unwrap(), PutOutcome::AlreadyExists);
    for (key, bytes) in [(key("other"), 1), (large.clone(), 3 << 20)] {
        let refused = store.put(&key, body(vec![7; bytes]), IF_ABSENT).await;
        let refused = refused.unwrap_err();
        assert_eq!(refused.kind(), Kind::LimitExceeded);
        assert!(refused.message().contains("gc"), "{refused}");
    }
    assert!(store.delete(&small).await.unwrap());
    disk.set_free(u64::MAX);
    store
        .put(&large, body(vec![7; 3 << 20]), IF_ABSENT)
        .await
        .unwrap();
}

/// The metastore needs the reserve for deletions, so a segment grows into it only to log deletions.
#[test]
fn a_new_segment_leaves_the_reserve_free() {
    const MIB: u64 = 1 << 20;
    const RESERVE: u64 = 8 * MIB;
    let disk = SimDisk::new();
    let (core, _) = recovery::open(LocalConfig::new(""), Arc::new(disk.clone()), RESERVE).unwrap();
    let grown = |free, needed, has_contents| {
        disk.set_free(free);
        let (segment, _) = core.segments.lock().make((0, 0)).unwrap();
        assert_eq!(segment.room(), STEP_BYTES);
        segment.grow(&core.room, needed, 3 * MIB, has_contents).ok()
    };
    assert_eq!(grown(u64::MAX, MIB, true), Some(3 * MIB));
    assert!(grown(RESERVE + 2 * MIB, MIB, true).unwrap() < 2 * MIB);
    assert_eq!(grown(RESERVE + MIB / 2, MIB, true), None);
    assert_eq!(
        grown(RESERVE / 2, STEP_BYTES + 1, false),
        Some(2 * STEP_BYTES)
    );
}

#[tokio::test]
async fn a_put_after_a_delete_that_is_not_done_yet_comes_after_it() {
    let (local, mut journal) = without_threads();
    let store: Arc<dyn ObjectStore> = local.clone();
    let key = key("k");
    let mut first = store.put(&key, body("old"), IF_ABSENT);
    assert!(poll!(&mut first).is_pending());
    commit_what_waits(&local, &mut journal);
    first.await.unwrap();

    let mut delete = store.delete(&key);
    assert!(poll!(&mut delete).is_pending());
    let mut put = store.put(&key, body("new"), IF_ABSENT);
    assert!(poll!(&mut put).is_pending(), "the old blob is about to go");
    commit_what_waits(&local, &mut journal);
    assert!(delete.await.unwrap());
    assert_eq!(put.await.unwrap(), PutOutcome::Stored { size: 3 });
    assert_eq!(read(&store, "k").await.unwrap(), "new");

    let again = store.put(&key, body("newer"), IF_ABSENT).await;
    assert_eq!(again.unwrap(), PutOutcome::AlreadyExists, "nothing waits");
}

#[tokio::test]
async fn a_closed_store_can_free_its_log_and_keeps_its_blobs() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["a", "b"] {
        let store = LocalObjectStore::open(LocalConfig::new(folder.path()), Arc::new(SystemClock));
        let store = Arc::new(store.unwrap());
        store
            .put(&key(name), body("text"), IF_ABSENT)
            .await
            .unwrap();
        assert_eq!(read(&(store.clone() as _), "a").await.unwrap(), "text");
        store.shrink_when_closed();
        drop(store);
        let log = std::fs::read_dir(folder.path().join("journal")).unwrap();
        assert!(
            log.map(|it| it.unwrap().metadata().unwrap().len())
                .sum::<u64>()
                < 4096
        );
    }
}
