//! Contract tests for conditional puts and deletes in an external store.

use futures::future::join_all;
use nexus_store_api::{Changed, Condition};

use super::{Store, assert_missing, made, put, read, refused};
use crate::object_store::{body, pattern};

const LARGE: usize = 9 << 20;

pub async fn absent_creates_and_never_replaces(store: Store) {
    for (key, length) in [("small", 10), ("large", LARGE)] {
        let put = |seed| store.put(key, body(pattern(seed, length)), &Condition::Absent);
        let first = made(put(1).await);
        assert_eq!(refused(put(2).await), Some(first));
        assert!(read(&store, key).await.unwrap() == pattern(1, length));
    }
}

pub async fn an_etag_guards_a_put(store: Store) {
    for length in [10, LARGE] {
        let put_on = |seed, etag: &str| {
            let condition = Condition::Etag(etag.to_owned());
            let (store, bytes) = (store.clone(), pattern(seed, length));
            async move { store.put("k", body(bytes), &condition).await }
        };
        let first = put(&store, "k", "first").await;
        let second = made(put_on(2, &first.etag).await);
        assert_eq!(refused(put_on(3, &first.etag).await), Some(second));
        assert!(read(&store, "k").await.unwrap() == pattern(2, length));
        made(store.delete("k", &Condition::None).await);
        assert_eq!(refused(put_on(4, &first.etag).await), None);
        assert_missing(&store, "k").await;
    }
}

pub async fn an_etag_guards_a_delete(store: Store) {
    let old = Condition::Etag(put(&store, "k", "old").await.etag);
    let new = put(&store, "k", "new").await;
    assert_eq!(refused(store.delete("k", &old).await), Some(new.clone()));
    assert_eq!(read(&store, "k").await.unwrap(), "new");
    let new = Condition::Etag(new.etag);
    assert!(made(store.delete("k", &new).await));
    assert_eq!(refused(store.delete("k", &new).await), None);
}

pub async fn absent_guards_a_delete(store: Store) {
    assert!(!made(store.delete("k", &Condition::Absent).await));
    let there = put(&store, "k", "x").await;
    let kept = refused(store.delete("k", &Condition::Absent).await);
    assert_eq!(kept, Some(there));
}

pub async fn one_of_many_concurrent_creators_wins(store: Store) {
    for round in 0..4 {
        one_wins(&store, &format!("round/{round}"), &Condition::Absent).await;
    }
}

pub async fn one_of_many_concurrent_editors_wins(store: Store) {
    for round in 0..4 {
        let key = format!("round/{round}");
        let based_on = Condition::Etag(put(&store, &key, "base").await.etag);
        one_wins(&store, &key, &based_on).await;
    }
}

/// Asserts that exactly one of several concurrent conditional puts succeeds. A store without the
/// `conditional_put` capability is skipped: it checks the condition and writes in two steps, which
/// is safe for a single writer only.
async fn one_wins(store: &Store, key: &str, condition: &Condition) {
    if !store.capabilities().conditional_put {
        return;
    }
    let puts = (0..8_u8).map(|seed| store.put(key, body(pattern(seed, 1000)), condition));
    let ended = join_all(puts).await.into_iter().enumerate();
    let winners: Vec<usize> = ended
        .filter(|(_, ended)| matches!(ended, Ok(Changed::Made(_))))
        .map(|(seed, _)| seed)
        .collect();
    assert_eq!(winners.len(), 1, "winners of {key}: {winners:?}");
    assert!(read(store, key).await.unwrap() == pattern(winners[0] as u8, 1000));
}
