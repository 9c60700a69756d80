//! Runs the kernel's store contract suites on the leader of a one-member and a three-member
//! cluster, covering the root zone and one other zone.

use super::world::{SharedRng, World};
use crate::{Leadership, ROOT};

/// Starts a cluster and returns the leader of `zone`. The members share one thread until the test's
/// runtime ends, so if that thread stalls, no member runs ahead and starts an election.
async fn leader_of(voters: u64, zone: &'static str) -> Leadership {
    let (found, leader) = tokio::sync::oneshot::channel();
    let (running, ended) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build();
        runtime.unwrap().block_on(async {
            let world = World::new(SharedRng::without_delays(), 1 << 20, false).await;
            world.grow(voters, 0).await;
            if zone != ROOT {
                world.found(zone).await.unwrap();
            }
            drop(found.send(world.leader_of(zone).await));
            drop(ended.await);
        });
    });
    tokio::spawn(async move {
        let _until_dropped = running;
        std::future::pending::<()>().await;
    });
    leader.await.unwrap()
}

mod metastore_of_one {
    nexus_testkit::metastore_contract!(super::leader_of(1, crate::ROOT).await.metastore(), without restoring);
}

mod metastore_of_three {
    nexus_testkit::metastore_contract!(super::leader_of(3, "other").await.metastore(), without restoring);
}

mod objects_of_three {
    nexus_testkit::object_store_contract!((super::leader_of(3, crate::ROOT).await.objects(), ()));
}
