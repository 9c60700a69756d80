//! Tests S3-compatible servers and buckets that behave differently from a default Amazon S3 bucket.

use nexus_kernel::{Kind, ObjectStore, Outcome, Result};
use nexus_store_api::{Changed, Condition, ExternalStore};
use nexus_test_s3::Quirk;
use nexus_testkit::faults::{Fault, FaultyLink};
use nexus_testkit::object_store::{body, collect, key, pattern};

use super::*;

async fn server(quirk: Quirk) -> Server {
    let server = Server::start().await;
    *server.backend.quirk.lock() = Some(quirk);
    server
}

async fn mount(config: S3Config) -> Result<S3Bucket> {
    let mut bucket = S3Bucket::open(config, Arc::new(SystemEntropy)).await?;
    Arc::make_mut(&mut bucket.bucket).config.part_bytes = 1000;
    Ok(bucket)
}

/// Creates, replaces and removes an object, with single and multipart uploads, and checks that a
/// stale etag changes nothing.
async fn edit(bucket: &S3Bucket) {
    let (mut current, mut stale) = (Condition::Absent, Condition::Etag("\"0\"".into()));
    for length in [10, 2500, 20] {
        let put = |condition| bucket.put("k", body(pattern(1, length)), condition);
        assert!(matches!(put(&stale).await.unwrap(), Changed::Refused(_)));
        let Changed::Made(object) = put(&current).await.unwrap() else {
            panic!("{current:?} holds");
        };
        let read = bucket.get("k", None, Some(&object.etag)).await.unwrap();
        assert_eq!(collect(read.body).await.unwrap(), pattern(1, length));
        stale = std::mem::replace(&mut current, Condition::Etag(object.etag));
    }
    let removed = bucket.delete("k", &current).await;
    assert_eq!(removed.unwrap(), Changed::Made(true));
}

/// Files can be changed on Ceph and Spaces, and the server still checks each condition.
#[tokio::test]
async fn a_server_that_refuses_quoted_etags_gets_bare_ones() {
    let server = server(Quirk::RefusesQuotedEtags).await;
    let bucket = mount(config(server.address)).await.unwrap();
    let can = bucket.capabilities();
    assert!(can.conditional_put && can.conditional_delete);
    edit(&bucket).await;
    assert!(server.backend.keys().await.is_empty());
}

/// A restore reads a bucket without a probe, which read-only credentials could not write.
#[tokio::test]
async fn a_store_that_is_opened_to_read_is_not_probed() {
    let server = server(Quirk::LacksConditions).await;
    let opened = crate::S3Store::open_to_read(config(server.address), Arc::new(SystemEntropy));
    opened.await.unwrap();
}

/// A new leader of a cluster would take earlier objects for those of a later leader, and stop.
#[tokio::test]
async fn a_listing_starts_after_its_key_even_if_the_server_ignores_that() {
    let server = server(Quirk::IgnoresStartAfter).await;
    let store = open(config(server.address)).await.unwrap();
    for name in ["a", "b", "c", "d", "e", "f"] {
        let mode = nexus_testkit::object_store::IF_ABSENT;
        store.put(&key(name), body("x"), mode).await.unwrap();
    }
    for (after, expected, more) in [("d0", "e", true), ("e", "f", false), ("g", "", false)] {
        let page = store.list("", Some(&key(after)), 1).await.unwrap();
        let names = String::from_iter(page.objects.iter().map(|it| it.key.as_str()));
        assert_eq!((&*names, page.more), (expected, more), "{after}");
    }
}

/// The object shows that the upload was completed.
#[tokio::test]
async fn an_unreadable_answer_to_a_completed_upload_is_no_failure() {
    let server = server(Quirk::MisreportsCompletion).await;
    edit(&mount(config(server.address)).await.unwrap()).await;
}

/// A server whose conditions don't work is refused with the setting that helps, and works with it.
#[tokio::test]
async fn a_server_without_working_conditions_names_the_setting() {
    for quirk in [Quirk::LacksConditions, Quirk::RefusesEtags] {
        let server = server(quirk).await;
        let error = mount(config(server.address)).await.err().unwrap();
        assert_eq!(error.kind(), Kind::Unsupported, "{error:?}");
        assert_ne!(error.outcome(), Outcome::Unknown);
        assert!(error.message().contains("conditional_puts"), "{error}");
        let unchecked = config(server.address).conditional_puts(false);
        edit(&mount(unchecked).await.unwrap()).await;
        assert!(server.backend.keys().await.is_empty());
    }
    let server = server(Quirk::LacksConditions).await;
    let error = open(config(server.address)).await.err().unwrap();
    assert!(error.message().contains("conditional_puts"), "{error}");
}

/// A bucket with Object Lock can be written to, also when the lock is enabled later.
#[tokio::test]
async fn a_bucket_with_object_lock_gets_checksums() {
    let server = Server::start().await;
    let earlier = mount(config(server.address)).await.unwrap();
    *server.backend.quirk.lock() = Some(Quirk::ObjectLock);
    edit(&earlier).await;
    edit(&mount(config(server.address)).await.unwrap()).await;
}

/// A 412 for an object that has not changed is not blamed on another writer.
#[tokio::test]
async fn a_refusal_of_an_unchanged_object_is_an_error() {
    let server = Server::start().await;
    let link = FaultyLink::to(server.address).await;
    let bucket = mount(config(link.address())).await.unwrap();
    server.backend.seed("k", "old".into()).await;
    let current = Condition::Etag(bucket.head("k").await.unwrap().unwrap().etag);
    link.choose(|asked| match asked.method.is_safe() {
        true => Fault::None,
        false => Fault::Refused {
            status: 412,
            retry_after: None,
        },
    });
    for condition in [Condition::None, current] {
        bucket.put("k", body("new"), &condition).await.unwrap_err();
        let error = bucket.delete("k", &condition).await.unwrap_err();
        assert!(error.message().contains("expected etag"), "{error}");
    }
}
