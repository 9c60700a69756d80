//! Contract tests for writing and deleting objects in an external store, including failed and
//! cancelled puts.

use futures::{FutureExt, StreamExt, stream};
use nexus_kernel::{Kind, Result};
use nexus_store_api::Condition;
use tokio::sync::mpsc;

use super::{Store, assert_missing, made, put, read};
use crate::object_store::{body_in_pieces, failing_body, pattern};

const LARGE: usize = 9 << 20;

pub async fn an_object_comes_back_as_it_was_put(store: Store) {
    let stored = put(&store, "reports/2026/a.txt", "hello").await;
    assert_eq!((&*stored.key, stored.size), ("reports/2026/a.txt", 5));
    assert_eq!(store.head(&stored.key).await.unwrap(), Some(stored.clone()));
    let open = store.get(&stored.key, None, None).await.unwrap();
    assert_eq!((open.object, open.range), (stored, 0..5));
    assert_eq!(read(&store, "reports/2026/a.txt").await.unwrap(), "hello");
}

pub async fn objects_of_many_sizes_come_back(store: Store) {
    for (seed, size) in [0, 1, 65_537, LARGE - 1, LARGE + 1].into_iter().enumerate() {
        let bytes = pattern(seed as u8, size);
        let pieces = body_in_pieces(bytes.clone(), &[0, 1, 300_007, 1 << 20]);
        let stored = made(store.put("k", pieces, &Condition::None).await);
        assert_eq!(stored.size, size as u64);
        assert!(read(&store, "k").await.unwrap() == bytes, "{size} bytes");
    }
}

pub async fn a_put_replaces_what_was_there(store: Store) {
    let mut etags = Vec::new();
    for bytes in ["one", "two", "six"] {
        etags.push(put(&store, "k", bytes).await.etag);
        assert_eq!(read(&store, "k").await.unwrap(), bytes);
    }
    etags.sort();
    etags.dedup();
    assert_eq!(
        etags.len(),
        3,
        "different contents should have different etags"
    );
}

pub async fn a_failed_body_leaves_what_was_there(store: Store) {
    let old = put(&store, "k", "old").await;
    for length in [10, LARGE] {
        for key in ["k", "new"] {
            let body = failing_body(pattern(1, length));
            let failed = store.put(key, body, &Condition::None).await;
            assert_eq!(failed.unwrap_err().kind(), Kind::Unavailable);
        }
        assert_eq!(store.head("k").await.unwrap(), Some(old.clone()));
        assert_missing(&store, "new").await;
    }
}

pub async fn a_dropped_put_leaves_what_was_there(store: Store) {
    let old = put(&store, "k", "old").await;
    for length in [10, LARGE] {
        let (taken, mut was_taken) = mpsc::channel::<()>(1);
        let endless = async move {
            taken
                .send(())
                .await
                .expect("the test should still be waiting for the signal");
            std::future::pending::<Result<_>>().await
        };
        let piece = stream::iter([Ok(pattern(1, length))]);
        let unending = piece.chain(endless.into_stream()).boxed();
        tokio::select! {
            biased;
            _ = was_taken.recv() => {}
            ended = store.put("k", unending, &Condition::None) => {
                panic!("a put ended before its body did: {ended:?}");
            }
        }
        assert_eq!(store.head("k").await.unwrap(), Some(old.clone()));
    }
    put(&store, "k", "new").await;
    assert_eq!(read(&store, "k").await.unwrap(), "new");
}

pub async fn delete_says_whether_there_was_an_object(store: Store) {
    put(&store, "d/k", "x").await;
    put(&store, "d/kk", "y").await;
    assert!(made(store.delete("d/k", &Condition::None).await));
    assert!(!made(store.delete("d/k", &Condition::None).await));
    assert_missing(&store, "d/k").await;
    assert_eq!(read(&store, "d/kk").await.unwrap(), "y");
}
