//! Tests the path from a call to the write-ahead log. The tests drive the log writer directly,
//! without its thread.

use bytes::Bytes;
use futures::{StreamExt, poll, stream};
use nexus_kernel::Kind;
use nexus_service_api::SystemClock;
use nexus_testkit::object_store::{IF_ABSENT, RELAXED, body, key, pattern, read};

use super::*;
use crate::disk::sim::{DiskFault, SimDisk};
use crate::disk::{Access, parent};
use crate::layout;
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

/// Opens a store that does not flush when it is idle.
fn never_idle(disk: &SimDisk) -> LocalObjectStore {
    let config = LocalConfig {
        idle_ms: 3_600_000,
        ..LocalConfig::new("")
    };
    LocalObjectStore::open_on(Arc::new(disk.clone()), config, Arc::new(SystemClock), 0).unwrap()
}

async fn put_relaxed(store: &LocalObjectStore, numbers: Range<u8>, content: &Bytes) {
    for number in numbers {
        let key = key(&format!("k{number}"));
        store
            .put(&key, body(content.clone()), RELAXED)
            .await
            .unwrap();
    }
}

/// Returns whether a staged file on this disk has this content.
fn holds(disk: &SimDisk, id: u64, content: &Bytes) -> bool {
    let file = disk.open(&layout::staged(id), Access::Read);
    file.is_ok_and(|file| file.read_at(0, content.len()).unwrap() == *content)
}

#[tokio::test]
async fn a_stream_of_relaxed_blobs_is_flushed_before_anybody_asks() {
    let (disk, content) = (SimDisk::new(), pattern(1, 1 << 20));
    let store = never_idle(&disk);
    put_relaxed(&store, 0..16, &content).await;
    store.core.flusher.join();
    let (staged, after) = (
        store.core.overlay.read().unlogged(),
        disk.after_power_loss(0),
    );
    assert_eq!(staged.len(), 16);
    assert!(staged.iter().all(|(id, _)| holds(&after, *id, &content)));
}

/// A flush of the filesystem reports a loss once, even if the file is not yet a blob.
#[tokio::test]
async fn a_file_that_is_lost_while_others_are_flushed_is_written_again() {
    let (disk, content) = (SimDisk::new(), pattern(1, 64 << 10));
    let store = never_idle(&disk);
    put_relaxed(&store, 0..5, &content).await;
    let mut start = Content::default();
    start.push(content.clone());
    let file = store
        .stage(start, stream::empty().boxed(), false)
        .await
        .unwrap();
    disk.set_trouble(DiskFault::SyncFails);
    assert!(store.core.flush_staged().is_err());
    disk.set_trouble(DiskFault::None);

    let (id, size) = (file.id, file.size);
    let change = Change::Place {
        key: key("late"),
        file,
        mode: RELAXED.mode,
    };
    store.submit_put(change, size, RELAXED).await.unwrap();
    put_relaxed(&store, 5..10, &content).await;
    store.core.flush_staged().unwrap();
    disk.sync_dir(parent(&layout::staged(id))).unwrap();
    assert!(holds(&disk.after_power_loss(0), id, &content));
}
