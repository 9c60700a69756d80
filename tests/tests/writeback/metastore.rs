//! Checks that the redb metastore keeps commits durable on a disk where writeback fails.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_kernel::{Freshness, Metastore, Op, Outcome, Txn};
use nexus_tests::Random;

use super::disk::ThinDisk;

/// The rows that one commit writes: their keys, and the seed of their values.
struct Rows {
    keys: Range<u64>,
    seed: u64,
}

impl Rows {
    fn value(&self, key: u64) -> Bytes {
        Random::new(self.seed + key).content(3000)
    }

    async fn commit(&self, store: &RedbMetastore) -> Result<(), Outcome> {
        let put = |key| Op::Put(name(key), self.value(key));
        let txn = Txn {
            ops: self.keys.clone().map(put).collect(),
            ..Txn::default()
        };
        let committed = store.commit(txn).await;
        committed.map(drop).map_err(|error| error.outcome())
    }

    /// Returns the number of these rows that the store holds with the expected value.
    async fn found(&self, store: &RedbMetastore) -> usize {
        let names: Vec<_> = self.keys.clone().map(name).collect();
        let values = store.get_many(&names, Freshness::Linearizable).await;
        let values = values.expect("the store can be read").into_iter();
        let pairs = self.keys.clone().zip(values);
        let whole = pairs.filter(|(key, value)| {
            let value = value.as_ref();
            value.is_some_and(|value| value.bytes == self.value(*key))
        });
        whole.count()
    }
}

fn name(key: u64) -> Bytes {
    format!("k{key:08}").into()
}

fn open(disk: &ThinDisk) -> Arc<RedbMetastore> {
    try_open(disk).expect("the store opens")
}

fn try_open(disk: &ThinDisk) -> nexus_kernel::Result<Arc<RedbMetastore>> {
    let config = RedbConfig {
        free_bytes_min: 0,
        ..RedbConfig::new(disk.files().join("metastore.redb"))
    };
    RedbMetastore::open(&config)
}

/// What a metastore has acknowledged as durable survives a loss of power, also when a commit before it
/// failed late and the store was opened again since.
#[tokio::test]
async fn commits_after_one_that_failed_late_are_durable() {
    let disk = ThinDisk::new();
    let store = open(&disk);
    let old = Rows {
        keys: 0..2000,
        seed: 0,
    };
    old.commit(&store).await.expect("there is room");

    disk.fill();
    let failed = Rows {
        keys: 2000..2400,
        seed: 9_000_000,
    };
    let outcome = failed.commit(&store).await.expect_err("the disk is full");
    assert_eq!(outcome, Outcome::Unknown);
    store.close().await.expect_err("a write has failed");
    drop(store);

    disk.free();
    let store = try_open(&disk).unwrap_or_else(|refusal| {
        // The ext4 of Linux 7.3 lets nobody read what it failed to write, until it is mounted again.
        let read = std::fs::read(disk.files().join("metastore.redb"));
        assert!(
            read.is_err() && refusal.message().contains("remount it"),
            "{refusal:?}"
        );
        disk.remount();
        open(&disk)
    });
    let seen = failed.found(&store).await;
    assert!([0, 400].contains(&seen), "{seen} rows of a failed commit");
    let later = (5000..5003).map(|key| Rows {
        keys: key..key + 1,
        seed: 1,
    });
    let later: Vec<_> = later.collect();
    for rows in &later {
        rows.commit(&store).await.expect("there is room again");
    }
    store.close().await.expect("all is durable");
    drop(store);

    disk.remount();
    let store = open(&disk);
    assert_eq!(old.found(&store).await, 2000);
    assert_eq!(failed.found(&store).await, seen);
    for rows in &later {
        assert_eq!(rows.found(&store).await, 1);
    }
}
