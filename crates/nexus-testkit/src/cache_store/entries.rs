//! Contract tests for the entries of a cache store: set, get, delete, compare-and-set, expiry and
//! size limits.

use std::time::Duration;

use bytes::Bytes;
use nexus_store_api::{CACHE_KEY_BYTES_MAX, CACHE_VALUE_BYTES_MAX};

use super::{HOUR, Store, forgotten};

pub async fn what_was_set_is_read(store: Store) {
    assert_eq!(store.get("a").await, None);
    let all: Bytes = (0..=u8::MAX).collect();
    for (key, value) in [("a", "one".into()), ("ä b\n\0", all), ("", Bytes::new())] {
        assert!(store.set(key, "before".into(), HOUR).await);
        assert!(store.set(key, value.clone(), HOUR).await);
        assert_eq!(store.get(key).await, Some(value), "{key:?}");
    }
}

pub async fn what_was_deleted_is_gone(store: Store) {
    store.set("a", "one".into(), HOUR).await;
    store.set("b", "two".into(), HOUR).await;
    assert!(store.delete("a").await);
    assert!(
        store.delete("a").await,
        "deleting a missing key should succeed"
    );
    assert_eq!(store.get("a").await, None);
    assert_eq!(store.get("b").await.unwrap(), "two");
}

pub async fn an_entry_is_gone_after_its_time(store: Store) {
    store.set("a", "long".into(), HOUR).await;
    store
        .set("a", "short".into(), Duration::from_millis(20))
        .await;
    store.set("b", "none".into(), Duration::ZERO).await;
    store.set("c", "ages".into(), Duration::MAX).await;
    forgotten(&store, "a").await;
    forgotten(&store, "b").await;
    assert_eq!(store.get("c").await.unwrap(), "ages");
}

pub async fn another_value_than_expected_stays(store: Store) {
    let expect = |expected, value: &'static str| {
        store.compare_and_set("a", expected, Bytes::from_static(value.as_bytes()), HOUR)
    };
    assert!(
        !expect(Some(b"one"), "two").await,
        "the key does not exist yet"
    );
    assert_eq!(store.get("a").await, None);
    assert!(expect(None, "one").await);
    assert!(!expect(None, "two").await);
    assert!(!expect(Some(b"on"), "two").await);
    assert_eq!(store.get("a").await.unwrap(), "one");
    assert!(expect(Some(b"one"), "").await);
    assert!(
        !expect(None, "two").await,
        "an empty value counts as present"
    );
    assert!(expect(Some(b""), "two").await);
    assert_eq!(store.get("a").await.unwrap(), "two");
}

pub async fn one_of_many_who_expect_the_same_wins(store: Store) {
    let tries = (0..16).map(|i: u8| {
        let store = store.clone();
        tokio::spawn(async move {
            let value = Bytes::from(vec![i]);
            store.compare_and_set("a", None, value, HOUR).await
        })
    });
    let tries = futures::future::join_all(tries).await;
    let won = tries
        .into_iter()
        .enumerate()
        .filter(|(_, won)| *won.as_ref().unwrap());
    let won: Vec<usize> = won.map(|(i, _)| i).collect();
    assert_eq!(won.len(), 1, "{won:?}");
    assert_eq!(store.get("a").await.unwrap()[0] as usize, won[0]);
}

pub async fn what_is_too_long_is_forgotten_at_once(store: Store) {
    let fits = "k".repeat(CACHE_KEY_BYTES_MAX);
    let largest = Bytes::from(vec![7; CACHE_VALUE_BYTES_MAX]);
    assert!(store.set(&fits, largest.clone(), HOUR).await);
    assert!(store.get(&fits).await.unwrap() == largest);
    let long = format!("{fits}k");
    assert!(!store.set(&long, "value".into(), HOUR).await);
    assert!(
        !store
            .compare_and_set(&long, None, "value".into(), HOUR)
            .await
    );
    assert_eq!(store.add(&long, 1, HOUR).await, None);
    assert_eq!(store.get(&long).await, None);
    let huge = Bytes::from(vec![7; CACHE_VALUE_BYTES_MAX + 1]);
    assert!(!store.set("a", huge, HOUR).await);
    assert_eq!(store.get("a").await, None);
}
