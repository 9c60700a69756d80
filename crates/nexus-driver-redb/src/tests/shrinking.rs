//! Tests that the page cache is freed under memory pressure, without harm to readers or commits.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{KeyRange, Metastore, Op, Scan};
use nexus_resources::memory::Shrink;
use nexus_testkit::metastore::support::{Store, add, counter, txn, write};
use nexus_testkit::power_loss::SimulatedDisk;

use super::{folder, on_disk, without_timer};
use crate::committer::Committer;
use crate::{RedbConfig, RedbMetastore};

const ROWS: u8 = 200;

/// Overwrites all rows. They are too large for the log, so they go straight to the file.
async fn fill(store: &Arc<RedbMetastore>, byte: u8) {
    let rows = (0..ROWS).map(|row| Op::Put(vec![b'r', row].into(), vec![byte; 3000].into()));
    write(&(Arc::clone(store) as Store), rows.collect::<Vec<_>>()).await;
}

fn has_large_cache(store: &RedbMetastore) -> bool {
    store
        .committer
        .between_checkpoints(|it| it.has_large_cache())
        .unwrap()
}

fn shrink_now(store: &RedbMetastore) {
    store
        .committer
        .between_checkpoints(Committer::shrink_cache)
        .unwrap();
}

#[tokio::test]
async fn snapshots_keep_their_rows_while_the_cache_shrinks_and_grows() {
    let folder = folder();
    let config = RedbConfig {
        cache_bytes: 300 << 10,
        ..without_timer(&folder.path().join("db"))
    };
    let store = RedbMetastore::open(&config).unwrap();
    fill(&store, 0).await;
    let older = store.snapshot().await.unwrap();
    fill(&store, 1).await;
    shrink_now(&store);
    assert!(has_large_cache(&store), "an older commit is being read");
    drop(older);

    let snapshot = store.snapshot().await.unwrap();
    store.committer.shrink();
    let shrunk = async {
        while has_large_cache(&store) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), shrunk)
        .await
        .unwrap();
    for byte in 2..6 {
        fill(&store, byte).await;
    }
    assert!(!has_large_cache(&store));
    let all = Scan::forward(KeyRange::prefix(&b"r"[..]), ROWS.into());
    let rows = snapshot.scan(all).await.unwrap().entries;
    assert_eq!(rows.len(), usize::from(ROWS));
    assert!(rows.iter().all(|row| row.value.bytes == vec![1; 3000]));
    drop(snapshot);
    assert!(RedbMetastore::open(&config).is_err() && redb::Database::open(&config.path).is_err());

    store
        .committer
        .between_checkpoints(Committer::grow_cache)
        .unwrap();
    fill(&store, 6).await;
    assert!(has_large_cache(&store));
    store.close().await.unwrap();
    assert!(
        redb::Database::open(&config.path)
            .unwrap()
            .check_integrity()
            .unwrap()
    );
}

#[tokio::test]
async fn a_power_loss_while_the_cache_shrinks_loses_nothing() {
    let config = RedbConfig {
        cache_bytes: 1 << 20,
        ..without_timer("".as_ref())
    };
    for operations in 0.. {
        let disk = SimulatedDisk::new(operations);
        let store = on_disk(&config, disk.clone()).unwrap();
        fill(&store, 0).await;
        write(&(Arc::clone(&store) as Store), [add("n", 1)]).await;
        disk.lose_power_after(operations);
        shrink_now(&store);
        let is_done = store.commit(txn([], [add("n", 1)])).await.is_ok();
        disk.lose_power();
        drop(store);
        let store: Store = on_disk(&config, disk.restart()).unwrap();
        assert!(counter(&store, "n").await > i64::from(is_done));
        let snapshot = store.snapshot().await.unwrap();
        while snapshot.verify_next().await.unwrap().is_some() {}
        if is_done {
            break;
        }
    }
}
