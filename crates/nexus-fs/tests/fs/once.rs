//! Tests idempotency: a change that is requested repeatedly with the same idempotency key is
//! applied once.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use nexus_fs::edit::Edit;
use nexus_fs::{
    At, BatchStep, EditOptions, Etag, HashAlgorithm, MkdirOptions, MoveOptions, Precondition,
    RECEIPTS_LAST, RemoveOptions, Session, WriteOptions, ZoneConfig,
};
use nexus_kernel::{Durability, Kind, Result};
use nexus_service_api::Context;

use crate::support::{FixedClock, fresh, memory_stores, open, open_with, put, text, tree};

const CHANGES: usize = 8;

fn shown(answer: Result<impl Debug>) -> String {
    format!("{:?}", answer.unwrap())
}

/// Applies one of the test changes. Each would fail or have a different effect if it were applied
/// twice.
async fn change(files: &Session, number: usize) -> String {
    let files = files.once(&format!("key-{number}"), b"");
    let (usual, moving) = (WriteOptions::default(), MoveOptions::default());
    let new = WriteOptions {
        precondition: Precondition::Absent,
        ..WriteOptions::default()
    };
    let mkdir = |path: &str| BatchStep::Mkdir {
        path: path.into(),
        options: MkdirOptions::default(),
    };
    let edit = Edit {
        old: "one".into(),
        new: "uno".into(),
        ..Edit::default()
    };
    let base = Etag::of(HashAlgorithm::Blake3, b"uno\ntwo\n");
    match number {
        0 => shown(files.write("/large", vec![b'x'; 100_000].into(), new).await),
        1 => shown(files.append("/a", "one\ntwo\n".into(), usual).await),
        2 => shown(files.edit("/a", &[edit], EditOptions::default()).await),
        3 => shown(
            files
                .write_based_on("/a", "uno\ndos\n".into(), base, usual)
                .await,
        ),
        4 => shown(
            files
                .batch(vec![mkdir("/d"), mkdir("/d/e")], Durability::Sync)
                .await,
        ),
        5 => shown(files.copy("/a", "/d/a", moving).await),
        6 => shown(files.rename("/a", "/b", moving).await),
        _ => shown(files.remove("/d/e", RemoveOptions::default()).await),
    }
}

/// A change that is asked for again with its key answers the same and changes nothing, also after later changes and a restart.
#[tokio::test]
async fn a_change_with_a_key_is_made_once() {
    let stores = memory_stores();
    let zone = open(&stores).await;
    let (files, mut answers) = (zone.session(Context::system()), Vec::new());
    for number in 0..CHANGES {
        answers.push(change(&files, number).await);
    }
    let before = tree(&files, At::Latest).await;
    zone.close().await.unwrap();

    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    for (number, answer) in answers.iter().enumerate() {
        assert_eq!(change(&files, number).await, *answer);
    }
    assert_eq!(tree(&files, At::Latest).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn of_tries_at_the_same_time_one_is_made() {
    let (_zone, files) = fresh().await;
    for round in 0..50 {
        let tries: tokio::task::JoinSet<_> = (0..4)
            .map(|_| files.once(&round.to_string(), b""))
            .map(|files| async move {
                files
                    .mkdir(&format!("/{round}"), MkdirOptions::default())
                    .await
                    .unwrap()
                    .revision
            })
            .collect();
        let revisions = tries.join_all().await;
        assert_eq!(revisions, [revisions[0]; 4]);
    }
}

#[tokio::test]
async fn a_key_is_of_one_request_and_one_caller() {
    let (zone, files) = fresh().await;
    let append = async |files: Session| {
        files
            .append("/a", Bytes::from("x"), WriteOptions::default())
            .await
    };
    append(files.once("key", b"this")).await.unwrap();
    assert_eq!(
        append(files.once("key", b"that")).await.unwrap_err().kind(),
        Kind::InvalidArgument
    );
    let again = files.once("key", b"this");
    let other_content = again
        .append("/a", "y".into(), WriteOptions::default())
        .await;
    assert_eq!(other_content.unwrap_err().kind(), Kind::InvalidArgument);
    let mut other = Context::system();
    Arc::make_mut(&mut other.principal).id = "other".into();
    append(zone.session(other).once("key", b"this"))
        .await
        .unwrap();
    assert_eq!(text(&files, "/a").await, "xx");
}

/// A key is known for a quarter of an hour at least, and its receipt is cleared away some time after.
#[tokio::test]
async fn receipts_last_and_then_go() {
    let (stores, period) = (memory_stores(), RECEIPTS_LAST.as_nanos() as i64);
    let at = async |time| {
        open_with(
            &stores,
            ZoneConfig {
                clock: Arc::new(FixedClock(time)),
                ..ZoneConfig::default()
            },
        )
        .await
    };
    for (time, content) in [
        (11 * period - 1_000_000, "x"),
        (12 * period - 1_000_000, "x"),
        (12 * period, "xx"),
    ] {
        let zone = at(time).await;
        let files = zone.session(Context::system());
        files
            .once("first", b"")
            .append("/a", "x".into(), WriteOptions::default())
            .await
            .unwrap();
        assert_eq!(text(&files, "/a").await, content);
        zone.close().await.unwrap();
    }
    let zone = at(20 * period).await;
    for number in 0..500 {
        put(
            &zone
                .session(Context::system())
                .once(&number.to_string(), b""),
            "/b",
            &number.to_string(),
        )
        .await;
    }
    let receipts = zone
        .settings()
        .list("receipts/", None, 1_000)
        .await
        .unwrap();
    assert_eq!(receipts.len(), 500);
}
