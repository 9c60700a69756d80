//! Contract tests for reading objects from an external store: ranges, missing objects and etag
//! checks.

use std::ops::Range;

use nexus_kernel::Kind;

use super::{Store, assert_missing, put, read};
use crate::object_store::{collect, pattern};

pub async fn a_range_selects_bytes(store: Store) {
    put(&store, "k", "0123456789").await;
    for (asked, range, bytes) in [
        (2..5, 2..5, "234"),
        (8..11, 8..10, "89"),
        (8..u64::MAX, 8..10, "89"),
        (10..20, 10..10, ""),
        (3..3, 3..3, ""),
    ] {
        let open = store.get("k", Some(asked), None).await.unwrap();
        assert_eq!((open.range, open.object.size), (range, 10));
        assert_eq!(collect(open.body).await.unwrap(), bytes);
    }
    let large = pattern(1, 9 << 20);
    put(&store, "large", large.clone()).await;
    let open = store.get("large", Some(1_000_000..9_000_001), None).await;
    assert!(collect(open.unwrap().body).await.unwrap() == large[1_000_000..9_000_001]);
}

pub async fn a_range_outside_is_refused(store: Store) {
    put(&store, "k", "0123456789").await;
    for range in [11..12, u64::MAX - 1..u64::MAX, Range { start: 5, end: 3 }] {
        let refused = store.get("k", Some(range), None).await.err();
        assert_eq!(refused.unwrap().kind(), Kind::InvalidArgument);
    }
}

pub async fn a_missing_object_is_not_found(store: Store) {
    put(&store, "there/too", "x").await;
    for key in ["k", "there", "there/to", "there/too/far"] {
        assert_missing(&store, key).await;
    }
}

pub async fn a_reader_who_names_an_etag_gets_no_other_content(store: Store) {
    let old = put(&store, "k", "old").await;
    let same = store.get("k", None, Some(&old.etag)).await.unwrap();
    assert_eq!(collect(same.body).await.unwrap(), "old");
    put(&store, "k", "new").await;
    for range in [None, Some(0..1), Some(1..1)] {
        let changed = store.get("k", range, Some(&old.etag)).await.err();
        assert_eq!(changed.unwrap().kind(), Kind::Conflict);
    }
    assert_eq!(read(&store, "k").await.unwrap(), "new");
}
