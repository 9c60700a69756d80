//! Contract tests for the atomic counters of a cache store.

use std::time::Duration;

use super::{HOUR, Store, forgotten};

pub async fn counts_of_many_add_up(store: Store) {
    let counting = (1..=20).map(|i| {
        let store = store.clone();
        tokio::spawn(async move { store.add("n", i, HOUR).await.unwrap() })
    });
    let counted = futures::future::join_all(counting).await;
    let highest = counted.into_iter().map(|count| count.unwrap()).max();
    assert_eq!(highest, Some(210));
    assert_eq!(store.add("n", 0, HOUR).await, Some(210));
    assert_eq!(store.get("n").await.unwrap(), "210");
}

pub async fn a_counter_begins_anew_after_its_time(store: Store) {
    store.add("n", 5, HOUR).await.unwrap();
    assert_eq!(store.add("n", 1, Duration::from_millis(20)).await, Some(6));
    forgotten(&store, "n").await;
    assert_eq!(store.add("n", 1, HOUR).await, Some(1));
}

pub async fn what_is_no_counter_stays(store: Store) {
    store.set("a", "text".into(), HOUR).await;
    assert_eq!(store.add("a", 1, HOUR).await, None);
    assert_eq!(store.get("a").await.unwrap(), "text");
}

pub async fn a_counter_ends_where_numbers_do(store: Store) {
    let most = i64::MAX.unsigned_abs();
    assert_eq!(store.add("n", most, HOUR).await, Some(most));
    assert_eq!(store.add("n", 1, HOUR).await, None);
    assert_eq!(store.add("n", u64::MAX, HOUR).await, None);
    assert_eq!(store.get("n").await.unwrap(), most.to_string());
}
