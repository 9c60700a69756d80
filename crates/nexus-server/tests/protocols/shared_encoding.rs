//! Tests that subscribers to the change feed share one encoding of each commit.

use std::sync::Arc;

use nexus_app::Local;
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::Watch;
use nexus_fs::MkdirOptions;
use nexus_kernel::Revision;
use nexus_proto::{Wire, v1};
use nexus_server::for_tests::encoded;
use nexus_service_api::Context;

use crate::support::Server;

#[tokio::test]
async fn a_commit_is_encoded_once_for_all_who_are_told_the_same() {
    let server = Server::start().await;
    let local = Arc::new(Local::of_files(server.zone.clone()));
    let zone = ZoneClient::new(local, Context::system());
    let mut one = zone.call(Watch::default()).await.unwrap();
    let mut other = zone.call(Watch::default()).await.unwrap();
    let files = server.zone.session(Context::system());
    // On a busy machine, a subscriber can get ahead of the shared reader and read the log itself,
    // so the test tries several commits.
    for number in 0..20 {
        let path = format!("/{number}");
        let (one, other, made) = tokio::join!(
            one.next(),
            other.next(),
            files.mkdir(&path, MkdirOptions::default())
        );
        made.unwrap();
        let (one, other) = (one.unwrap(), other.unwrap());
        assert!(Arc::ptr_eq(&encoded(&one), &encoded(&one)));
        if Arc::ptr_eq(&encoded(&one), &encoded(&other)) {
            return;
        }
    }
    panic!("each subscriber encoded every commit for itself");
}

/// The shared bytes are the messages that the generated code would send, and a filter selects from
/// the same messages.
#[tokio::test]
async fn a_watch_gets_the_records_of_the_feed() {
    let server = Server::start().await;
    let files = server.zone.session(Context::system());
    for path in ["/a", "/b"] {
        files.mkdir(path, MkdirOptions::default()).await.unwrap();
    }
    let query = nexus_fs::FeedQuery {
        start: Revision(0).into(),
        ..nexus_fs::FeedQuery::default()
    };
    let batch = files.feed(query).await.unwrap().next().await.unwrap();
    let message =
        |record: &nexus_fs::Record| nexus_api::Record::from(record.clone()).into_message();
    let all: Vec<_> = batch.records().iter().map(message).collect();
    for (patterns, wanted) in [
        (vec![], &all[..]),
        (vec!["/b".into()], &all[all.len() - 1..]),
    ] {
        let watch = v1::WatchRequest {
            patterns,
            after: Some(0),
            ..v1::WatchRequest::default()
        };
        let mut watched = server
            .files()
            .await
            .watch(watch)
            .await
            .unwrap()
            .into_inner();
        for record in wanted {
            assert_eq!(watched.message().await.unwrap().as_ref(), Some(record));
        }
    }
}
