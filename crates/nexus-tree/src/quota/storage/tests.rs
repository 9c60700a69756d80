//! Tests the count of a zone's storage.

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};

use super::{StorageMeter, Store};

#[test]
fn a_cancelled_count_adds_nothing_to_the_next() {
    let meter = StorageMeter::default();
    let page = || stream::iter([Ok((Bytes::from("last"), 100))]);
    let unfinished = meter.count(Store::Objects, page().chain(stream::pending()));
    assert!(unfinished.now_or_never().is_none());
    let counted = meter.count(Store::Objects, page()).now_or_never();
    assert!(counted.is_some_and(|it| it.is_ok()));
    assert_eq!(meter.state.lock().used(), 100);
}
