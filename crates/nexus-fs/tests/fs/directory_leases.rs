//! Checks that changes wait for the directory leases of a mount that cannot be reached.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::poll;
use nexus_fs::{Ino, Session, Stores, Zone, ZoneConfig};
use nexus_service_api::Context;
use tokio::time::Instant;

use crate::support::{FixedClock, memory_stores, open_with, put};

/// How long a mount uses its cache after its last call.
const SECOND: Duration = Duration::from_secs(1);

async fn open_at(stores: &Stores, minute: i64) -> Zone {
    let config = ZoneConfig {
        clock: Arc::new(FixedClock(minute * 60_000_000_000)),
        ..ZoneConfig::default()
    };
    open_with(stores, config).await
}

async fn lease_root(zone: &Zone) -> Session {
    let mut context = Context::system();
    context.request_id = Some("mount".into());
    let mount = zone.session(context);
    assert!(mount.lease_directory(Ino::ROOT).await.unwrap().is_some());
    mount
}

/// Returns whether another client's change in the root directory waits.
async fn change_waits(zone: &Zone, path: &str) -> bool {
    let began = Instant::now();
    put(&zone.session(Context::system()), path, "text").await;
    began.elapsed() > SECOND / 2
}

#[tokio::test(start_paused = true)]
async fn only_a_zone_that_had_leases_lately_waits_for_them_when_it_is_opened() {
    let stores = memory_stores();
    drop(open_at(&stores, 1).await);
    let zone = open_at(&stores, 2).await;
    assert!(!change_waits(&zone, "/never leased").await);
    drop(lease_root(&zone).await);
    drop(zone);

    let zone = open_at(&stores, 3).await;
    assert!(change_waits(&zone, "/first").await);
    assert!(!change_waits(&zone, "/second").await);
    let mount = lease_root(&zone).await;
    assert!(mount.await_recall(0).await.unwrap().everything);
    drop((mount, zone));

    let zone = open_at(&stores, 20).await;
    assert!(!change_waits(&zone, "/much later").await);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_keeps_the_leases_and_a_release_ends_them() {
    let zone = open_at(&memory_stores(), 1).await;
    lease_root(&zone).await.release_directory_leases();
    assert!(!change_waits(&zone, "/released").await);

    let mount = lease_root(&zone).await;
    assert!(poll!(pin!(mount.await_recall(0))).is_pending());
    assert!(change_waits(&zone, "/cancelled").await);
}
