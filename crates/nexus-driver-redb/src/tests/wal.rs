//! Tests the write-ahead log on real files: what it costs, how it ends, and how damage is reported.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nexus_kernel::{Durability, Kind, Metastore, Op, Revision, Txn, TxnId};
use nexus_testkit::metastore::support::{Store, add, applied, bytes, counter, put, txn, write};
use nexus_testkit::power_loss::SimulatedDisk;
use tempfile::TempDir;

use super::damage::told;
use super::{Files, folder, on_disk, without_timer};
use crate::layout::{FACTS, FORMAT_FACT};
use crate::open::with_suffix;
use crate::{RedbConfig, RedbMetastore};

const COMMITS: i64 = 30;

/// Returns the files of a store that was killed with all but its first commit in the log.
async fn killed(folder: &TempDir) -> Files {
    let config = without_timer(&folder.path().join("killed"));
    let store: Store = RedbMetastore::open(&config).unwrap();
    for n in 0..COMMITS {
        write(&store, [add("n", 1), put(format!("k/{n}"), vec![7; 200])]).await;
    }
    Files::read(&config.path)
}

fn open(folder: &TempDir, files: &Files) -> nexus_kernel::Result<Store> {
    let config = RedbConfig::new(folder.path().join("copy"));
    files.write(&config.path);
    Ok(RedbMetastore::open(&config)?)
}

#[tokio::test]
async fn a_durable_commit_leaves_the_pages_of_the_database_alone() {
    let folder = folder();
    let config = without_timer(&folder.path().join("store"));
    let store: Store = RedbMetastore::open(&config).unwrap();
    write(&store, [put("a", "1")]).await;
    let before = Files::read(&config.path);
    write(&store, [put("b", "2")]).await;
    let relaxed = Txn {
        durability: Durability::Relaxed,
        ..txn([], [put("c", "3")])
    };
    applied(&store, relaxed.clone()).await;
    applied(&store, relaxed).await;
    store.sync().await.unwrap();
    let after = Files::read(&config.path);
    assert!(before.database[4096..] == after.database[4096..]);
    let copy = open(&folder, &after).unwrap();
    assert_eq!(bytes(&copy, "b").await.unwrap(), "2");
    assert_eq!(bytes(&copy, "c").await.unwrap(), "3");
}

#[tokio::test]
async fn a_retry_is_recognised_after_a_kill() {
    let folder = folder();
    let config = without_timer(&folder.path().join("store"));
    let store: Store = RedbMetastore::open(&config).unwrap();
    let bump = |id| Txn {
        id: Some(TxnId(id)),
        ..txn([], [add("n", 1)])
    };
    applied(&store, bump(1)).await;
    applied(&store, bump(2)).await;
    let copy = open(&folder, &Files::read(&config.path)).unwrap();
    assert_eq!(applied(&copy, bump(2)).await, Revision(2));
    assert_eq!(applied(&copy, bump(3)).await, Revision(3));
}

/// Earlier versions refuse format 2, so they cannot overlook the commits in the log.
#[tokio::test]
async fn a_store_has_format_2_and_a_log_only_until_it_is_closed() {
    let folder = folder();
    let format = |files: &Files| {
        let path = folder.path().join("format");
        files.write(&path);
        let db = redb::Database::open(path).unwrap();
        let txn = redb::ReadableDatabase::begin_read(&db).unwrap();
        let facts = txn.open_table(FACTS).unwrap();
        facts.get(FORMAT_FACT).unwrap().unwrap().value()
    };
    assert_eq!(format(&killed(&folder).await), 2);
    let closed = Files::read(&folder.path().join("killed"));
    assert_eq!((format(&closed), closed.wal), (1, None));
}

#[tokio::test]
async fn the_log_is_as_private_as_the_database() {
    let folder = folder();
    let config = without_timer(&folder.path().join("store"));
    let store: Store = RedbMetastore::open(&config).unwrap();
    fs::set_permissions(&config.path, fs::Permissions::from_mode(0o640)).unwrap();
    write(&store, [put("a", "1")]).await;
    let wal = fs::metadata(with_suffix(&config.path, ".wal")).unwrap();
    assert_eq!(wal.permissions().mode() & 0o777, 0o640);
}

#[tokio::test]
async fn a_database_without_its_log_is_refused_until_the_log_is_back() {
    let folder = folder();
    let files = killed(&folder).await;
    let alone = Files {
        wal: None,
        ..files.clone()
    };
    let refused = open(&folder, &alone).err().unwrap();
    told(&refused, "missing");
    assert!(refused.message().contains("`.wal`"), "{refused}");
    let path = folder.path().join("copy");
    fs::write(with_suffix(&path, ".wal"), files.wal.unwrap()).unwrap();
    let store: Store = RedbMetastore::open(&RedbConfig::new(path)).unwrap();
    assert_eq!(counter(&store, "n").await, COMMITS);
}

#[tokio::test]
async fn a_log_that_is_cut_zeroed_or_of_another_store_is_reported() {
    let (folder, other) = (folder(), folder());
    let files = killed(&folder).await;
    let wal = files.wal.clone().unwrap();
    let zeroed = |range: std::ops::Range<usize>| {
        let mut wal = wal.clone();
        wal[range].fill(0);
        wal
    };
    for (why, wal) in [
        ("empty", Vec::new()),
        ("cut", wal[..4096].to_vec()),
        ("first page zeroed", zeroed(0..4096)),
        ("end zeroed", zeroed(4096..wal.len())),
        ("another store's", killed(&other).await.wal.unwrap()),
    ] {
        let damaged = Files {
            wal: Some(wal),
            ..files.clone()
        };
        told(&open(&folder, &damaged).err().unwrap(), why);
    }
}

/// After a power loss the mark in the database can be old. A whole record after a broken one still
/// shows that the broken one had been acknowledged.
#[tokio::test]
async fn without_a_mark_only_the_last_record_may_be_torn() {
    let folder = folder();
    let mut files = killed(&folder).await;
    files.database[512..1024].fill(0);
    let flipped = |at: usize| {
        let mut files = files.clone();
        files.wal.as_mut().unwrap()[at] ^= 1;
        open(&folder, &files)
    };
    told(&flipped(1000).err().unwrap(), "in the middle");
    let last = files.wal.as_ref().unwrap().iter().rposition(|it| *it != 0);
    let store = flipped(last.unwrap()).unwrap();
    assert_eq!(counter(&store, "n").await, COMMITS - 1);
}

#[tokio::test]
async fn the_log_stays_bounded_and_whole_while_it_wraps_around() {
    let config = RedbConfig {
        memtable_bytes_max: 20_000,
        ..RedbConfig::new("")
    };
    let mut disk = SimulatedDisk::new(3);
    let mut written = 0;
    for commits in [50, 101, 167] {
        let store: Store = on_disk(&config, disk.clone()).unwrap();
        assert_eq!(counter(&store, "n").await, written);
        for _ in 0..commits {
            write(&store, [add("n", 1), put("filler", vec![7; 777])]).await;
        }
        written += commits;
        let length = redb::StorageBackend::len(&disk.second_file());
        assert_eq!(length.unwrap(), 20_480);
        disk = disk.restart();
    }
    let store: Store = on_disk(&config, disk).unwrap();
    assert_eq!(counter(&store, "n").await, written);
}

#[tokio::test]
async fn a_backend_that_had_a_log_is_refused_without_one() {
    let (disk, config) = (SimulatedDisk::new(1), RedbConfig::new(""));
    let store: Store = on_disk(&config, disk.clone()).unwrap();
    write(&store, [put("a", "1")]).await;
    let refused = RedbMetastore::with_backend(&config, disk.restart());
    assert_eq!(refused.err().unwrap().kind(), Kind::Corrupt);
}

#[tokio::test]
async fn a_store_without_a_log_keeps_its_durable_commits() {
    let (disk, config) = (SimulatedDisk::new(1), RedbConfig::new(""));
    let store: Store = RedbMetastore::with_backend(&config, disk.clone()).unwrap();
    for _ in 0..3 {
        write(&store, [add("n", 1)]).await;
    }
    let store: Store = RedbMetastore::with_backend(&config, disk.restart()).unwrap();
    assert_eq!(counter(&store, "n").await, 3);
}

#[tokio::test]
async fn scrubbing_removes_a_deleted_value_from_the_log() {
    let folder = folder();
    let config = without_timer(&folder.path().join("store"));
    let store = RedbMetastore::open(&config).unwrap();
    let shared: Store = store.clone();
    let is_logged = || {
        let wal = Files::read(&config.path).wal.unwrap_or_default();
        String::from_utf8_lossy(&wal).contains("rosebud")
    };
    write(&shared, [put("a", "1")]).await;
    write(&shared, [put("a", "rosebud")]).await;
    write(&shared, [Op::Delete("a".into())]).await;
    assert!(is_logged());
    store.scrub().await.unwrap();
    write(&shared, [put("b", "2")]).await;
    write(&shared, [put("c", "3")]).await;
    assert!(!is_logged());
    let copy = open(&folder, &Files::read(&config.path)).unwrap();
    assert_eq!(bytes(&copy, "c").await.unwrap(), "3");
}

#[tokio::test]
async fn a_log_whose_database_is_missing_is_kept_for_it() {
    let folder = folder();
    let config = RedbConfig::new(folder.path().join("copy"));
    killed(&folder).await.write(&config.path);
    let aside = folder.path().join("aside");
    fs::rename(&config.path, &aside).unwrap();
    let refused = RedbMetastore::open(&config).err().unwrap();
    assert!(refused.message().contains("put the metastore file back"));
    fs::rename(&aside, &config.path).unwrap();
    RedbMetastore::open(&config).unwrap().close().await.unwrap();

    killed(&super::folder()).await.write(&config.path);
    RedbMetastore::remove(&config).unwrap();
    RedbMetastore::open(&config).unwrap();
}

#[tokio::test]
async fn an_idle_log_frees_its_space_and_later_commits_are_replayed() {
    let folder = folder();
    let config = RedbConfig {
        memtable_bytes_max: 64 << 10,
        ..without_timer(&folder.path().join("store"))
    };
    let store: Store = RedbMetastore::open(&config).unwrap();
    // The rounds begin at different offsets, and some wrap around.
    for round in 1..=8 {
        // This commit exceeds the log, so it is a checkpoint.
        write(&store, [put("large", vec![0; 100_000])]).await;
        assert_eq!(
            fs::metadata(with_suffix(&config.path, ".wal"))
                .unwrap()
                .len(),
            0
        );
        for _ in 0..5 {
            write(&store, [add("n", 1), put("k", vec![7; 5_000])]).await;
        }
        let replayed = open(&folder, &Files::read(&config.path)).unwrap();
        assert_eq!(counter(&replayed, "n").await, 5 * round);
    }
}
