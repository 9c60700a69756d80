//! Tests the properties of objects in an attached bucket, such as headers, tags, storage class and
//! encryption.

use aws_sdk_s3::operation::head_object::HeadObjectOutput;
use aws_sdk_s3::operation::put_object::builders::PutObjectFluentBuilder;
use aws_sdk_s3::types::{ServerSideEncryption, StorageClass};
use nexus_kernel::{Kind, ObjectStore};
use nexus_store_api::{Condition, ExternalStore};
use nexus_testkit::faults::{Fault, FaultyLink};
use nexus_testkit::object_store::{OVERWRITE, body, key, pattern};

use super::*;
use crate::Encryption;

/// The sizes of an empty object, a single upload and a multipart upload.
const LENGTHS: [usize; 3] = [0, 10, 2500];

async fn mounted() -> (S3Bucket, Server) {
    let server = Server::start().await;
    let config = config(server.address).encryption(Encryption::S3);
    let mut store = S3Bucket::open(config, Arc::new(SystemEntropy))
        .await
        .unwrap();
    Arc::make_mut(&mut store.bucket).config.part_bytes = 1000;
    (store, server)
}

/// Builds a put request as another program might, with many properties set.
fn theirs(store: &S3Bucket, key: &str) -> PutObjectFluentBuilder {
    let put = store.bucket.s3.put_object().bucket(BUCKET).key(key);
    put.content_type("text/x-theirs")
        .cache_control("no-store")
        .content_disposition("inline")
        .content_language("de")
        .metadata("by", "ada")
        .tagging("a%20b=c%2Bd%3D&e=")
        .storage_class(StorageClass::StandardIa)
        .server_side_encryption(ServerSideEncryption::AwsKms)
        .ssekms_key_id("their-key")
}

async fn head(store: &S3Bucket, key: &str) -> HeadObjectOutput {
    store.bucket.head_object(key).await.unwrap().unwrap().answer
}

async fn assert_like_theirs(store: &S3Bucket, key: &str) {
    let head = head(store, key).await;
    assert_eq!(head.ssekms_key_id(), Some("their-key"), "{key}");
    assert_eq!(
        head.server_side_encryption,
        Some(ServerSideEncryption::AwsKms)
    );
    assert_eq!(head.content_type(), Some("text/x-theirs"));
    assert_eq!(head.cache_control(), Some("no-store"));
    assert_eq!(head.content_disposition(), Some("inline"));
    assert_eq!(head.content_language(), Some("de"));
    assert_eq!(head.storage_class, Some(StorageClass::StandardIa));
    assert_eq!(head.metadata.unwrap()["by"], "ada");
    let tags = store.bucket.s3.get_object_tagging().bucket(BUCKET).key(key);
    let tags = tags.send().await.unwrap().tag_set;
    let tags: Vec<_> = tags.iter().map(|tag| (tag.key(), tag.value())).collect();
    assert_eq!(tags, [("a b", "c+d="), ("e", "")]);
}

/// An object keeps its headers, metadata, tags, class and key when it is edited, moved or copied.
#[tokio::test]
async fn an_object_keeps_its_properties() {
    for length in LENGTHS {
        let (store, _server) = mounted().await;
        let bytes = || body(pattern(1, length));
        let etag = theirs(&store, "a.html").send().await.unwrap().e_tag;
        for condition in [Condition::Etag(etag.unwrap()), Condition::None] {
            store.put("a.html", bytes(), &condition).await.unwrap();
            assert_like_theirs(&store, "a.html").await;
        }
        let moved = store.put_like("b.html", bytes(), &Condition::Absent, "a.html");
        moved.await.unwrap();
        assert_like_theirs(&store, "b.html").await;
        for (to, condition) in [("c", Condition::Absent), ("d", Condition::None)] {
            store.copy("a.html", to, &condition).await.unwrap();
            assert_like_theirs(&store, to).await;
        }
    }
}

/// Editors save by moving a new file over the old one.
#[tokio::test]
async fn a_plain_file_that_is_moved_over_an_object_takes_nothing_from_it() {
    let (store, _server) = mounted().await;
    theirs(&store, "a").send().await.unwrap();
    store
        .put("a~", body("x"), &Condition::Absent)
        .await
        .unwrap();
    for like in ["a~", "gone"] {
        let moved = store.put_like("a", body("x"), &Condition::None, like);
        moved.await.unwrap();
        assert_like_theirs(&store, "a").await;
    }
}

#[tokio::test]
async fn a_new_object_has_the_type_of_its_name_and_the_encryption_of_the_mount() {
    let (store, _server) = mounted().await;
    for length in LENGTHS {
        let key = format!("{length}.html");
        let put = store.put(&key, body(pattern(1, length)), &Condition::None);
        put.await.unwrap();
        let head = head(&store, &key).await;
        assert_eq!(head.content_type(), Some("text/html"));
        assert_eq!(
            head.server_side_encryption,
            Some(ServerSideEncryption::Aes256)
        );
    }
}

#[tokio::test]
async fn an_encoding_stays_only_while_it_is_true() {
    let (store, _server) = mounted().await;
    for (encoding, bytes, moved, edited) in [
        ("gzip", &b"\x1f\x8b\x08"[..], true, true),
        ("gzip", b"plain", false, false),
        ("br", b"anything", true, false),
    ] {
        let put = theirs(&store, "a").content_encoding(encoding);
        put.send().await.unwrap();
        let put = store.put_like("b", body(bytes), &Condition::None, "a");
        put.await.unwrap();
        store.put("a", body(bytes), &Condition::None).await.unwrap();
        for (key, stays) in [("b", moved), ("a", edited)] {
            let head = head(&store, key).await;
            assert_eq!(head.content_encoding(), stays.then_some(encoding), "{key}");
        }
    }
}

#[tokio::test]
async fn who_may_not_read_tags_can_still_write() {
    let (store, server) = mounted().await;
    theirs(&store, "a").send().await.unwrap();
    *server.backend.hides_tags.lock() = true;
    store.put("a", body("x"), &Condition::None).await.unwrap();
    assert_eq!(head(&store, "a").await.ssekms_key_id(), Some("their-key"));
}

#[tokio::test]
async fn a_blob_is_stored_with_one_request() {
    let server = Server::start().await;
    let link = FaultyLink::to(server.address).await;
    let store = open(config(link.address())).await.unwrap();
    let (tell, asked) = std::sync::mpsc::channel();
    link.choose(move |asked| {
        // The probe ends its uploads in the background.
        if asked.uri.path().ends_with("/k") {
            tell.send(asked.method.clone()).unwrap();
        }
        Fault::None
    });
    store.put(&key("k"), body("x"), OVERWRITE).await.unwrap();
    assert_eq!(Vec::from_iter(asked.try_iter()), [http::Method::PUT]);
}

/// An archived object is told as that, and what replaces it can be read.
#[tokio::test]
async fn an_archived_object_is_told() {
    let (store, _server) = mounted().await;
    let cold = theirs(&store, "cold").storage_class(StorageClass::Glacier);
    cold.body(vec![1].into()).send().await.unwrap();
    for error in [
        store.get("cold", None, None).await.err(),
        store.copy("cold", "b", &Condition::None).await.err(),
        store.copy("cold", "b", &Condition::Absent).await.err(),
    ] {
        let error = error.unwrap();
        assert_eq!(error.kind(), Kind::Unsupported, "{error}");
        assert!(error.message().contains("restore"), "{error}");
        assert_eq!(error.fact("key"), Some("cold"));
        assert_eq!(error.fact("archived"), Some("true"));
    }
    store
        .put("cold", body("x"), &Condition::None)
        .await
        .unwrap();
    assert!(store.get("cold", None, None).await.is_ok());
}
