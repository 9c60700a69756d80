//! Tests the errors that the GCS driver returns when a store cannot be used.

use std::time::Duration;

use nexus_kernel::{Error, Kind, ObjectStore, Outcome};
use nexus_testkit::faults::Fault;
use nexus_testkit::object_store::{OVERWRITE, body, key, pattern};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::fake::Fake;
use super::{behind_a_link, config};
use crate::{GcsConfig, GcsCredentials, GcsStore};

async fn refused(config: GcsConfig) -> Error {
    GcsStore::open(config)
        .await
        .err()
        .expect("it can't be opened")
}

/// The error for a missing bucket names the bucket and the remedy.
#[tokio::test]
async fn a_missing_bucket_is_named() {
    let fake = Fake::start().await;
    let mut config = config(fake.address);
    config.bucket = "nobody-made-it".to_owned();
    let error = refused(config).await;
    assert_eq!(error.kind(), Kind::NotFound);
    assert_eq!(error.fact("store"), Some("gs://nobody-made-it/"));
    assert!(error.message().contains("create it"), "{error}");
}

/// The error for rejected credentials names the problem, but never contains the credentials.
#[tokio::test]
async fn refused_credentials_are_told() {
    let fake = Fake::start().await;
    fake.close_to_all_but("the-right-token");
    let error = refused(config(fake.address)).await;
    assert_eq!(error.kind(), Kind::PermissionDenied);
    assert!(error.message().contains("credentials"), "{error}");
    assert!(!format!("{error:?}").contains("the-right-token"));
}

/// What a file of credentials gives is sent with each request.
#[tokio::test]
async fn credentials_come_from_a_file() {
    let fake = Fake::start().await;
    fake.close_to_all_but("the-right-token");
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("credentials.json");
    let who = json!({
        "type": "authorized_user",
        "client_id": "somebody",
        "client_secret": "a-secret",
        "refresh_token": "another-secret",
        "token_uri": format!("http://{}/token", fake.address),
    });
    std::fs::write(&file, who.to_string()).unwrap();
    let config = config(fake.address).credentials(GcsCredentials::File(file));
    let store = GcsStore::open(config).await.unwrap();
    for length in [10, 9 << 20] {
        let content = pattern(1, length);
        store
            .put(&key("k"), body(content), OVERWRITE)
            .await
            .unwrap();
        let blob = store.get(&key("k"), None).await.unwrap();
        assert_eq!(blob.meta.size, length as u64);
    }
}

/// A server that can't be reached is told in time.
#[tokio::test]
async fn an_absent_server_is_told_in_time() {
    let unused = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = unused.local_addr().unwrap();
    drop(unused);
    let error = refused(config(address).deadline(Duration::from_millis(100))).await;
    assert_eq!(error.kind(), Kind::Unavailable);
    assert!(error.message().contains("network"), "{error}");
}

/// After a change without an answer it is said that it may have been made; after a read never.
#[tokio::test]
async fn a_change_without_an_answer_may_have_been_made() {
    let (_, link) = behind_a_link().await;
    let hurried = config(link.address()).deadline(Duration::from_millis(100));
    let store = GcsStore::open(hurried).await.unwrap();
    link.choose(|_| Fault::AnswerLost);
    let key = key("k");
    for length in [5, 9 << 20] {
        let put = store.put(&key, body(pattern(1, length)), OVERWRITE);
        let error = put.await.unwrap_err();
        assert_eq!(error.kind(), Kind::Unavailable);
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
    }
    let error = store.head(&key).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Unavailable);
    assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
}

/// A password in an address is refused, and never repeated.
#[tokio::test]
async fn a_password_in_the_endpoint_stays_secret() {
    let config = GcsConfig::new("some-bucket").endpoint("https://me:pa55word@storage.example");
    assert!(!format!("{config:?}").contains("pa55word"));
    let error = refused(config).await;
    assert_eq!(error.kind(), Kind::InvalidArgument);
    assert!(!format!("{error:?}").contains("pa55word"));
}

/// Credentials don't travel in the open.
#[tokio::test]
async fn credentials_need_tls() {
    let file = GcsCredentials::File("/nowhere".into());
    let config = GcsConfig::new("some-bucket").endpoint("http://storage.example");
    let error = refused(config.credentials(file)).await;
    assert_eq!(error.kind(), Kind::InvalidArgument);
    assert!(error.message().contains("TLS"), "{error}");
}

/// A bucket's name that would lead elsewhere is refused before anything is asked.
#[tokio::test]
async fn a_name_that_is_no_bucket_is_refused() {
    for name in [
        "",
        "ab",
        "../other",
        "a/b",
        "With-Capitals",
        "bucket?x=1",
        "..",
    ] {
        let error = refused(GcsConfig::new(name)).await;
        assert_eq!(error.kind(), Kind::InvalidArgument, "{name}");
    }
}
