//! Helpers for tests that build transactions for a metastore and read from it.
//!
//! The helpers panic on any unexpected result, so use them only in tests.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{
    Commit, Entry, Freshness, Guard, KeyRange, Kind, Metastore, Op, Outcome, Revision, Scan, Txn,
    Value,
};

/// The store under test. It is in an `Arc` so that spawned tasks can share it.
pub type Store = Arc<dyn Metastore>;

/// Returns an operation that sets `key` to `value`.
pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Op {
    Op::Put(key.into(), value.into())
}

/// Returns an operation that deletes `key`.
pub fn delete(key: impl Into<Bytes>) -> Op {
    Op::Delete(key.into())
}

/// Returns an operation that adds `amount` to the counter at `key`.
pub fn add(key: impl Into<Bytes>, amount: i64) -> Op {
    Op::Add(key.into(), amount)
}

/// Returns an operation that sets `key` to `value` unless the stored value is already at least as
/// large.
pub fn max(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Op {
    Op::Max(key.into(), value.into())
}

/// Returns a guard that requires `key` to have no value.
pub fn absent(key: impl Into<Bytes>) -> Guard {
    Guard::Absent(key.into())
}

/// Returns a guard that requires `key` to have a value.
pub fn present(key: impl Into<Bytes>) -> Guard {
    Guard::Present(key.into())
}

/// Returns the range of keys from `start` (inclusive) to `end` (exclusive).
pub fn range(start: impl Into<Bytes>, end: impl Into<Bytes>) -> KeyRange {
    KeyRange {
        start: start.into(),
        end: end.into(),
    }
}

/// Returns a range that covers every key that the tests use.
pub fn everything() -> KeyRange {
    range("", [0xFF; 16].to_vec())
}

/// Returns a durable transaction without an ID.
pub fn txn(guards: impl Into<Vec<Guard>>, ops: impl Into<Vec<Op>>) -> Txn {
    Txn {
        guards: guards.into(),
        ops: ops.into(),
        ..Txn::default()
    }
}

/// Commits `txn`, asserts that it was applied, and returns its revision.
pub async fn applied(store: &Store, txn: Txn) -> Revision {
    match store.commit(txn).await {
        Ok(Commit::Applied(revision)) => revision,
        other => panic!("expected the transaction to apply, got {other:?}"),
    }
}

/// Commits `ops` without guards, asserts that they were applied, and returns the revision.
pub async fn write(store: &Store, ops: impl Into<Vec<Op>>) -> Revision {
    applied(store, txn([], ops)).await
}

/// Commits `txn`, asserts that it conflicts, and returns the index of the guard that failed.
pub async fn conflict(store: &Store, txn: Txn) -> usize {
    match store.commit(txn).await {
        Ok(Commit::Conflict { guard }) => guard,
        other => panic!("expected a conflict, got {other:?}"),
    }
}

/// Commits `txn`, asserts that it fails without being applied, and returns the error's kind.
pub async fn refused(store: &Store, txn: Txn) -> Kind {
    match store.commit(txn).await {
        Err(error) => {
            assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
            error.kind()
        }
        Ok(commit) => panic!("expected a refusal, got {commit:?}"),
    }
}

/// Reads one key.
pub async fn get(store: &Store, key: impl AsRef<[u8]>) -> Option<Value> {
    let read = store.get(key.as_ref(), Freshness::Linearizable).await;
    read.expect("the read should succeed")
}

/// Reads the bytes of one key.
pub async fn bytes(store: &Store, key: impl AsRef<[u8]>) -> Option<Bytes> {
    get(store, key).await.map(|value| value.bytes)
}

/// Reads a counter. A missing counter reads as 0.
pub async fn counter(store: &Store, key: impl AsRef<[u8]>) -> i64 {
    let counter = |bytes: Bytes| {
        i64::from_be_bytes(
            (*bytes)
                .try_into()
                .expect("a counter should be 8 bytes long"),
        )
    };
    bytes(store, key).await.map_or(0, counter)
}

/// Reads every row in `range`, page by page.
pub async fn rows(store: &Store, mut range: KeyRange) -> Vec<Entry> {
    let mut rows: Vec<Entry> = Vec::new();
    loop {
        let scan = Scan::forward(range.clone(), store.limits().scan_entries_max);
        let page = store.scan(scan, Freshness::Linearizable).await;
        let page = page.expect("the scan should succeed");
        rows.extend(page.entries);
        match rows.last() {
            Some(last) if page.more => range.start = after(&last.key),
            _ => return rows,
        }
    }
}

/// Returns the keys of `rows` as strings.
pub fn keys(rows: &[Entry]) -> Vec<String> {
    let text = |row: &Entry| String::from_utf8_lossy(&row.key).into_owned();
    rows.iter().map(text).collect()
}

/// Returns the latest revision of the store.
pub async fn revision(store: &Store) -> Revision {
    let scan = Scan::forward(everything(), 1);
    let page = store.scan(scan, Freshness::Linearizable).await;
    page.expect("the scan should succeed").revision
}

/// Returns the smallest key that sorts after `key`.
pub fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
