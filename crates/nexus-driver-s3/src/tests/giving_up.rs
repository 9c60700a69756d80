//! Tests what remains of an upload that the caller or the server abandons.

use std::time::Duration;

use futures::{StreamExt, stream};
use nexus_kernel::{ObjectStore, PutOutcome};
use nexus_testkit::object_store::{IF_ABSENT, OVERWRITE, body, failing_body, key, pattern};
use tokio::time::sleep;

use super::*;

async fn until_no_upload_is_left(server: &Server) {
    while server.backend.uploads() > 0 {
        sleep(Duration::from_millis(1)).await;
    }
}

/// A failed or dropped put leaves no billable multipart data in the bucket.
#[tokio::test]
async fn no_parts_stay_of_a_put_that_was_given_up() {
    let (store, server) = blobs(|config| config.part_bytes = 1000).await;
    let k = key("k");
    let failed = store.put(&k, failing_body(pattern(1, 5000)), OVERWRITE);
    failed.await.unwrap_err();
    until_no_upload_is_left(&server).await;
    let endless = stream::iter([Ok(pattern(1, 5000))]).chain(stream::pending());
    let mut put = store.put(&k, endless.boxed(), OVERWRITE);
    while server.backend.uploads() == 0 {
        tokio::select! {
            ended = &mut put => panic!("the put ended before its body did: {ended:?}"),
            () = sleep(Duration::from_millis(1)) => {}
        }
    }
    drop(put);
    until_no_upload_is_left(&server).await;
    assert!(server.backend.keys().await.is_empty());
}

/// When two writers create the same large blob, the writer whose upload the server aborts learns
/// that the other one won.
#[tokio::test]
async fn an_upload_that_the_store_ends_has_lost_to_another() {
    let (store, server) = blobs(|config| config.part_bytes = 1000).await;
    let k = key("k");
    *server.backend.comes_between.lock() = Some("other");
    let put = store.put(&k, body(pattern(1, 5000)), IF_ABSENT).await;
    assert_eq!(put.unwrap(), PutOutcome::AlreadyExists);
    *server.backend.comes_between.lock() = Some("other");
    let put = store.put(&k, body(pattern(1, 5000)), OVERWRITE).await;
    assert!(put.unwrap_err().message().contains("store it again"));
    assert_eq!(store.head(&k).await.unwrap().size, 5);
}
