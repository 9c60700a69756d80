//! Tests which object keys a bucket accepts.

use nexus_store_api::{Condition, ExternalStore, ListRequest};
use nexus_testkit::external_store::keys::odd_keys;
use nexus_testkit::external_store::{keys, list, made, put, read};

use super::*;

async fn below(server: &Server, prefix: &str) -> Arc<dyn ExternalStore> {
    let config = config(server.address).prefix(prefix);
    let bucket = S3Bucket::open(config, Arc::new(SystemEntropy)).await;
    Arc::new(bucket.unwrap())
}

/// A bucket accepts every valid S3 key, including keys that are not valid paths.
#[tokio::test]
async fn every_odd_key_is_an_object() {
    let server = Server::start().await;
    let all = below(&server, "").await;
    let mut odd = odd_keys();
    for key in &odd {
        put(&all, key, key.clone()).await;
    }
    odd.sort();
    assert_eq!(server.backend.keys().await, odd);
    assert_eq!(keys(&list(&all, "", true).await), odd);
}

/// A bucket that is attached with a prefix neither shows nor changes objects outside that prefix.
#[tokio::test]
async fn no_key_reaches_outside_the_prefix() {
    let server = Server::start().await;
    let (all, inner) = (below(&server, "").await, below(&server, "a/b/").await);
    for key in ["a/x", "a/b", "a/b/", "a/bc", "x"] {
        put(&all, key, "outside").await;
    }
    for key in ["../x", "/x", "..", "x"] {
        assert_eq!(inner.head(key).await.unwrap(), None, "{key}");
        put(&inner, key, "inside").await;
    }
    assert_eq!(read(&all, "a/b/../x").await.unwrap(), "inside");
    assert_eq!(read(&all, "a/x").await.unwrap(), "outside");
    assert_eq!(
        keys(&list(&inner, "", true).await),
        ["..", "../x", "/x", "x"]
    );
    made(inner.delete("../x", &Condition::None).await);
    assert_eq!(read(&all, "a/x").await.unwrap(), "outside");
    assert_eq!(inner.address(), "s3://a-bucket/a/b");
}

/// Credentials that may only read are enough to mount a bucket that is only read.
#[tokio::test]
async fn a_bucket_is_opened_to_read_without_a_write() {
    let server = Server::start().await;
    put(&below(&server, "").await, "k", "text").await;
    let written = server.backend.take_encryptions().len();
    assert!(written > 0, "the writer was seen");
    let bucket = S3Bucket::open_to_read(config(server.address), Arc::new(SystemEntropy)).await;
    let bucket: Arc<dyn ExternalStore> = Arc::new(bucket.unwrap());
    assert_eq!(read(&bucket, "k").await.unwrap(), "text");
    let page = bucket.list(&ListRequest::default()).await.unwrap();
    assert_eq!(keys(&page), ["k"]);
    assert!(server.backend.take_encryptions().is_empty());
}
