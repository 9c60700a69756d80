//! Tests the tail of the operation log, which all feed subscribers share.

use std::time::Duration;

use nexus_fs::{FeedQuery, RetentionLimits, Session, Zone};
use nexus_service_api::Context;
use tokio::time::Instant;

use crate::support::{memory_stores, open, put};

/// Collects all history that the current state does not need.
async fn forget(zone: &Zone, files: &Session) {
    let an_hour = RetentionLimits {
        max_age: Some(Duration::from_secs(3600)),
        ..RetentionLimits::default()
    };
    files.set_retention("/**", an_hour).await.unwrap();
    let later = files.now().plus_nanos(7_200_000_000_000);
    files.compact(later, false).await.unwrap();
    assert!(zone.stats().oldest_readable.0 > 0);
}

/// The first subscriber after a restart receives a change immediately, even if history has been
/// collected.
#[tokio::test(start_paused = true)]
async fn the_first_feed_after_a_start_is_told_at_once() {
    let stores = memory_stores();
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    put(&files, "/a", "x").await;
    put(&files, "/a", "y").await;
    forget(&zone, &files).await;
    drop((zone, files));
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    let mut feed = files.feed(FeedQuery::default()).await.unwrap();
    let begun = Instant::now();
    let (told, ()) = tokio::join!(feed.next(), put(&files, "/new", "x"));
    assert_eq!(told.unwrap().records()[0].changes[0].path, "/new");
    let passed = begun.elapsed();
    assert!(passed < Duration::from_millis(100), "{passed:?}");
}
