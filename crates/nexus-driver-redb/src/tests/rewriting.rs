//! Tests that scrubbing and compaction remove deleted values from the file and keep everything else.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nexus_kernel::{Durability, Entry, Freshness, KeyRange, Kind, Op, Scan, Txn};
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

async fn all_rows(store: &Store) -> Vec<Entry> {
    let scan = Scan::forward(KeyRange::prefix(&b"k"[..]), 10_000);
    store.scan(scan, Freshness::Local).await.unwrap().entries
}

#[tokio::test]
async fn a_file_is_worth_compacting_when_most_of_it_is_free() {
    let folder = folder();
    let store: Store = RedbMetastore::open_to_replay(&in_folder(&folder)).unwrap();
    let large = |n: u8| Op::Put(vec![b'k', n].into(), vec![n; 1_000_000].into());
    applied(
        &store,
        Txn {
            ops: (0..20).map(large).collect(),
            ..Txn::default()
        },
    )
    .await;
    assert_eq!(store.reclaimable_bytes().await.unwrap(), 0);
    let (start, end) = ("k\x01".into(), "l".into());
    write(&store, [Op::DeleteRange(KeyRange { start, end })]).await;
    let rows = all_rows(&store).await;

    assert!(store.reclaimable_bytes().await.unwrap() > 16 << 20);
    assert!(store.compact().await.unwrap() > 16 << 20);
    assert_eq!(store.reclaimable_bytes().await.unwrap(), 0);
    assert_eq!(all_rows(&store).await, rows);
}

/// Commits go on during a compaction, before and behind the slice that is being copied. They are
/// all there afterwards, also for a store that recovers from the write-ahead log.
#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_keeps_the_commits_beside_it() {
    let folders = [folder(), folder()];
    let config = RedbConfig {
        memtable_bytes_max: 2000,
        ..in_folder(&folders[0])
    };
    let (store, mut model) = (open(&config), std::collections::BTreeMap::new());
    let key = |n: usize| bytes::Bytes::from(format!("k{:03}", n % 200));
    let (mut compaction, mut n) = (None::<tokio::task::JoinHandle<_>>, 0);
    while !compaction
        .as_ref()
        .is_some_and(tokio::task::JoinHandle::is_finished)
    {
        n += 1;
        let (removed, value) = (
            KeyRange::prefix(key(n * 53)),
            bytes::Bytes::from(n.to_string()),
        );
        model.remove(&removed.start);
        model.insert(key(n * 7), value.clone());
        let mut change = txn([], [Op::DeleteRange(removed), Op::Put(key(n * 7), value)]);
        if n % 10 > 0 {
            change.durability = Durability::Relaxed;
        }
        applied(&store, change).await;
        if n == 200 {
            let store = store.clone();
            compaction = Some(tokio::spawn(async move { store.compact().await }));
        }
    }
    compaction.unwrap().await.unwrap().unwrap();
    let rows = all_rows(&store).await;
    let found = rows.iter().map(|row| (&row.key, &row.value.bytes));
    assert!(found.eq(&model));
    drop(store);

    let config = RedbConfig {
        relaxed_delay_max: std::time::Duration::from_secs(3600),
        ..in_folder(&folders[0])
    };
    let store = open(&config);
    write(&store, [add("n", 1)]).await;
    write(&store, [add("n", 1)]).await;
    store.compact().await.unwrap();
    write(&store, [add("n", 1)]).await;
    for name in ["metastore.redb", "metastore.redb.wal"] {
        fs::copy(folders[0].path().join(name), folders[1].path().join(name)).unwrap();
    }
    let recovered = open(&in_folder(&folders[1]));
    assert_eq!(counter(&recovered, "n").await, 3);
    assert_eq!(all_rows(&recovered).await, rows);
}
