use futures::FutureExt;

use super::*;

#[tokio::test]
async fn who_locks_a_path_waits_for_the_one_before() {
    let locks = KeyLocks::default();
    let first = locks.take("/a").await;
    let other = locks.take("/b").now_or_never();
    assert!(other.is_some(), "another path has a lock of its own");
    let mut second = Box::pin(locks.take("/a"));
    assert!((&mut second).now_or_never().is_none());
    drop(first);
    second.await;
}

#[tokio::test]
async fn nothing_is_kept_of_locks_that_are_over_or_given_up() {
    let locks = KeyLocks::default();
    let first = locks.take("/a").await;
    let mut second = Box::pin(locks.take("/a"));
    assert!((&mut second).now_or_never().is_none());
    drop(second);
    assert_eq!(locks.0.lock().len(), 1);
    drop(first);
    assert!(locks.0.lock().is_empty());
}
