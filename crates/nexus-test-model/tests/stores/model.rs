//! Compares zones on networked stores, S3 and a cluster, with the reference model.

use nexus_driver_tiered::Acknowledge;
use nexus_test_model::ops::Mix;
use nexus_test_model::sequence::{CLOSE, Looks, check, sequence};
use nexus_test_model::subject::memory_stores;

use crate::bucket::Bucket;

#[test]
fn a_zone_on_s3_agrees_with_the_model() {
    let mix = Mix {
        reopens: true,
        large_one_in: 40,
        ..Mix::default()
    };
    let looks = Looks { every: 10, ..CLOSE };
    for (seed, acknowledge) in (4000..).zip([Acknowledge::Far, Acknowledge::Near]) {
        let mut bucket = Bucket::start(acknowledge);
        check(seed, &sequence(seed, 150, mix), looks, || {
            bucket.stores(memory_stores)
        });
        assert!(acknowledge == Acknowledge::Near || bucket.reads() > 0);
    }
}

#[test]
fn a_zone_of_a_cluster_agrees_with_the_model() {
    let mix = Mix {
        reopens: true,
        large_one_in: 40,
        ..Mix::default()
    };
    let (looks, mut running) = (Looks { every: 10, ..CLOSE }, Vec::new());
    for (seed, nodes) in (5000..).zip([1, 3]) {
        check(seed, &sequence(seed, 150, mix), looks, || {
            let (stores, nodes) = crate::cluster::stores(nodes);
            running.push(nodes);
            stores
        });
    }
}
