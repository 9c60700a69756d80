//! Tests that scrubbing removes deleted values from the file and keeps everything else.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nexus_kernel::{Durability, KeyRange, Kind, Op, Scan, Txn};
use nexus_testkit::metastore::support::{Store, add, applied, bytes, counter, put, txn, write};

use super::{Files, folder, in_folder};
use crate::{RedbConfig, RedbMetastore};

fn open(config: &RedbConfig) -> Store {
    RedbMetastore::open(config).unwrap()
}

fn holds(config: &RedbConfig, text: &str) -> bool {
    let Files { database, wal } = Files::read(&config.path);
    String::from_utf8_lossy(&[database, wal.unwrap_or_default()].concat()).contains(text)
}

#[tokio::test]
async fn a_deleted_value_leaves_the_file_while_a_snapshot_goes_on_reading_it() {
    let folder = folder();
    let config = in_folder(&folder);
    let store = open(&config);
    fs::set_permissions(&config.path, fs::Permissions::from_mode(0o640)).unwrap();
    write(&store, [put("a", "rosebud"), put("b", "stays")]).await;
    let snapshot = store.snapshot().await.unwrap();
    let deleted = write(&store, [Op::Delete("a".into())]).await;
    assert!(holds(&config, "rosebud"));

    assert!(store.scrub().await.unwrap().is_empty());
    assert!(!holds(&config, "rosebud"));
    let mode = fs::metadata(&config.path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o640);
    assert_eq!(write(&store, [put("c", "later")]).await, deleted.next());
    let old = snapshot.scan(Scan::forward(KeyRange::prefix(&b"a"[..]), 1));
    assert_eq!(old.await.unwrap().entries[0].value.bytes, "rosebud");
    while snapshot.verify_next().await.unwrap().is_some() {}
    drop(snapshot);
    let second = RedbMetastore::open(&config).err().unwrap();
    assert_eq!(second.kind(), Kind::Unavailable);

    drop(store);
    let store = open(&config);
    assert_eq!(bytes(&store, "b").await.unwrap(), "stays");
    assert_eq!(bytes(&store, "c").await.unwrap(), "later");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_commit_is_lost_while_the_file_is_replaced() {
    let folder = folder();
    let config = RedbConfig {
        memtable_bytes_max: 1000,
        ..in_folder(&folder)
    };
    let store = open(&config);
    let writers = [Durability::Sync, Durability::Relaxed].map(|durability| {
        let store = store.clone();
        tokio::spawn(async move {
            for _ in 0..100 {
                let txn = Txn {
                    durability,
                    ..txn([], [add("n", 1)])
                };
                applied(&store, txn).await;
                assert!(counter(&store, "n").await > 0);
            }
        })
    });
    for _ in 0..10 {
        store.scrub().await.unwrap();
    }
    for writer in writers {
        writer.await.unwrap();
    }
    drop(store);
    assert_eq!(counter(&open(&config), "n").await, 200);
}

#[tokio::test]
async fn the_store_goes_on_when_the_copy_cannot_be_made() {
    let folder = folder();
    let config = in_folder(&folder);
    let store = open(&config);
    let in_the_way = folder.path().join("metastore.redb.rewritten");
    fs::write(&in_the_way, "").unwrap();
    write(&store, [add("n", 1)]).await;
    assert_eq!(store.scrub().await.unwrap_err().kind(), Kind::Unavailable);
    write(&store, [add("n", 1)]).await;
    drop(store);

    fs::write(&in_the_way, "left by a crash").unwrap();
    assert_eq!(counter(&open(&config), "n").await, 2);
    assert!(!in_the_way.exists());
}
