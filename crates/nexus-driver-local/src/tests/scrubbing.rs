//! Tests that scrubbing removes a deleted blob from every file of the write-ahead log, and that
//! spare files do not stay.

use std::fs;
use std::time::Duration;

use nexus_kernel::{Durability, ObjectStore, PutMode, PutOptions};
use nexus_testkit::object_store::{Store, body, key, read};

use super::fresh;

#[tokio::test]
async fn a_deleted_blob_leaves_spare_and_reused_segments() {
    let (store, dir) = fresh(|_| {});
    let options = PutOptions {
        mode: PutMode::Overwrite,
        durability: Durability::Sync,
    };
    let segments_with_it = || {
        let files = fs::read_dir(dir.path().join("journal")).unwrap();
        let read = files.map(|file| fs::read(file.unwrap().path()).unwrap());
        read.filter(|bytes| String::from_utf8_lossy(bytes).contains("rosebud"))
            .count()
    };
    // Write the blob to two segments. Afterwards one is a spare and the other has been reused.
    for name in ["a", "b"] {
        let content = body("rosebud".repeat(1_000));
        store.put(&key(name), content, options).await.unwrap();
        store.delete(&key(name)).await.unwrap();
        store.checkpoint().await.unwrap();
    }
    store.put(&key("c"), body("stays"), options).await.unwrap();
    assert!(segments_with_it() > 0);

    assert!(store.scrub().await.unwrap().is_empty());
    assert_eq!(segments_with_it(), 0);
    let store: Store = store;
    assert_eq!(read(&store, "c").await.unwrap(), "stays");
}

#[tokio::test]
async fn an_idle_store_keeps_no_spare_segment() {
    let (store, dir) = fresh(|config| config.idle_ms = 1);
    let (mode, durability) = (PutMode::Overwrite, Durability::Sync);
    store
        .put(&key("a"), body("a"), PutOptions { mode, durability })
        .await
        .unwrap();
    let segments = || fs::read_dir(dir.path().join("journal")).unwrap().count();
    let settled = async {
        while store.stats().checkpoints == 0 || segments() > 1 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let settled = tokio::time::timeout(Duration::from_secs(60), settled).await;
    assert!(settled.is_ok(), "{} segments", segments());
}

#[tokio::test]
async fn a_store_that_is_never_idle_removes_the_file_of_a_deleted_blob() {
    let (store, dir) = fresh(|config| config.idle_ms = 50);
    store
        .put(&key("a"), body("a"), PutOptions::default())
        .await
        .unwrap();
    store.scrub().await.unwrap();
    let file = dir.path().join(crate::layout::blob(&key("a")));
    assert!(file.exists());
    let busy = async {
        while file.exists() {
            store.delete(&key("a")).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), busy)
        .await
        .unwrap();
}
