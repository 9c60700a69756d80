//! Applies random changes to `nexus-fs` and to the reference model, which must produce the same
//! results, tree and history. `nexus-test-model` runs the same comparison on S3, on a cluster and
//! under power loss.

mod retention;

use std::sync::Arc;

use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_fs::Stores;
use nexus_service_api::SystemClock;
use nexus_test_model::ops::Mix;
use nexus_test_model::sequence::{CLOSE, Looks, check, sequence};
use nexus_test_model::subject::memory_stores;
use nexus_testkit::widened;

#[test]
fn every_answer_and_every_tree_agree_with_the_model() {
    for seed in 0..widened(10) {
        let ops = sequence(seed, 120, Mix::default());
        check(seed, &ops, CLOSE, memory_stores);
    }
}

#[test]
fn a_zone_that_is_reopened_and_collected_agrees_with_the_model() {
    let mix = Mix {
        reopens: true,
        large_one_in: 40,
        ..Mix::default()
    };
    let looks = Looks {
        cache_bytes: 1 << 20,
        every: 5,
    };
    for seed in 1000..1000 + widened(4) {
        check(seed, &sequence(seed, 300, mix), looks, memory_stores);
    }
}

/// A fork behaves like a copy of everything below a directory. This holds for changes on either
/// side, forks of forks, operations that cross a fork's boundary, and reads of history.
#[test]
fn a_zone_with_forks_agrees_with_the_model() {
    let mix = Mix {
        forks: true,
        ..Mix::default()
    };
    let (first, count) = seeds();
    for seed in first..first + count {
        check(seed, &sequence(seed, 120, mix), CLOSE, memory_stores);
    }
}

/// Where to begin, and how many; another choice by hand for a longer search.
fn seeds() -> (u64, u64) {
    (3000, widened(6))
}

#[test]
fn a_zone_on_local_stores_agrees_with_the_model() {
    let folder = tempfile::tempdir().unwrap();
    let mut zones = 0;
    let mut on_disk = || {
        zones += 1;
        let path = |kind| folder.path().join(format!("{zones}.{kind}"));
        let metastore = RedbMetastore::open(&RedbConfig::new(path("redb"))).unwrap();
        let objects = LocalConfig::new(path("objects"));
        let objects = LocalObjectStore::open(objects, Arc::new(SystemClock)).unwrap();
        Stores {
            metastore,
            objects: Arc::new(objects),
        }
    };
    let mix = Mix {
        reopens: true,
        large_one_in: 40,
        ..Mix::default()
    };
    for seed in 2000..2000 + widened(2) {
        check(seed, &sequence(seed, 150, mix), CLOSE, &mut on_disk);
    }
}
