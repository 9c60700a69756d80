//! Contract tests for unusual and invalid object keys in an external store.

use nexus_kernel::Kind;
use nexus_store_api::{Condition, KEY_BYTES_MAX};

use super::{Store, assert_missing, keys, list, made, read};
use crate::object_store::body;

/// Returns keys that could be misinterpreted in a file path, a URL, XML or a program.
#[must_use]
pub fn odd_keys() -> Vec<String> {
    let odd = [
        "a",
        "a/",
        "a/b",
        "a//b",
        "/a",
        "//",
        ".",
        "..",
        "../a",
        "a/../b",
        "a/./b",
        "a b",
        " a ",
        "a+b",
        "a%2Fb",
        "a%b",
        "a?b=c&d",
        "a#b",
        "a\\b",
        "a'b\"c",
        "<a>&amp;",
        "a:b;c=d@e,f",
        "*",
        "a\tb",
        "a\nb",
        "a\r\nb",
        "a\u{1}b\u{1f}",
        "\u{7f}",
        "ä/日本/🦀",
        "a\u{301}",
        "\u{e1}",
        "\u{feff}a\u{200b}",
        "\u{fffd}",
    ];
    let long = ["x".repeat(KEY_BYTES_MAX), "é/".repeat(KEY_BYTES_MAX / 3)];
    odd.map(str::to_owned).into_iter().chain(long).collect()
}

/// Checks that each unusual key either names a distinct object that is listed under the same key,
/// or is rejected without changing the store.
pub async fn odd_keys_are_taken_literally_or_refused(store: Store) {
    let mut held = Vec::new();
    for key in odd_keys() {
        match store.put(&key, body(key.clone()), &Condition::Absent).await {
            Err(refused) => assert_eq!(refused.kind(), Kind::InvalidArgument, "{key:?}"),
            put => held.push(made(put).key),
        }
    }
    assert!(
        held.contains(&"a".to_owned()),
        "the store should accept a plain key"
    );
    for key in &held {
        assert_eq!(read(&store, key).await.unwrap(), key.as_bytes(), "{key:?}");
    }
    held.sort();
    assert_eq!(keys(&list(&store, "", true).await), held);
    for key in held {
        assert!(made(store.delete(&key, &Condition::None).await), "{key:?}");
    }
    assert!(keys(&list(&store, "", true).await).is_empty());
}

pub async fn keys_of_no_legal_length_are_refused(store: Store) {
    for key in [String::new(), "x".repeat(KEY_BYTES_MAX + 1)] {
        let put = store.put(&key, body("x"), &Condition::None).await;
        assert_eq!(put.unwrap_err().kind(), Kind::InvalidArgument);
        let get = store.get(&key, None, None).await.err().unwrap();
        assert_eq!(get.kind(), Kind::InvalidArgument);
        let head = store.head(&key).await.unwrap_err();
        assert_eq!(head.kind(), Kind::InvalidArgument);
        let delete = store.delete(&key, &Condition::None).await.unwrap_err();
        assert_eq!(delete.kind(), Kind::InvalidArgument);
    }
    assert_missing(&store, "x").await;
}
