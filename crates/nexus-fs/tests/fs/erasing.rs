//! Tests that an erased file's content cannot be found at any path or at any point in history.

use std::sync::Arc;

use futures::TryStreamExt;
use nexus_fs::{
    At, MoveOptions, NewSnapshot, RemoveOptions, Session, Stores, UndoOptions, UndoWhat,
    WriteOptions, Zone, ZoneConfig,
};
use nexus_kernel::{Freshness, KeyRange, Kind, Revision, Scan};
use nexus_service_api::Context;
use nexus_testkit::authorizer::Open;

use crate::forks::fork;
use crate::support::{fresh, memory_stores, open, put, text, tree};

mod trees;

const SECRET: &str = "rosebud";

async fn mv(files: &Session, from: &str, to: &str) {
    files
        .rename(from, to, MoveOptions::default())
        .await
        .unwrap();
}

/// Returns the number of rows that contain the secret, and the number of blobs.
async fn stored(stores: &Stores) -> (usize, usize) {
    let all = KeyRange {
        start: "".into(),
        end: vec![0xff].into(),
    };
    let rows = stores
        .metastore
        .scan(Scan::forward(all, 1_000), Freshness::Linearizable)
        .await
        .unwrap();
    assert!(!rows.more);
    let telling = rows
        .entries
        .iter()
        .filter(|row| String::from_utf8_lossy(&row.value.bytes).contains(SECRET));
    (
        telling.count(),
        stores
            .objects
            .list("", None, 100)
            .await
            .unwrap()
            .objects
            .len(),
    )
}

async fn assert_sound(files: &Session) {
    let progress: Vec<_> = files.verify().try_collect().await.unwrap();
    assert_eq!(progress.into_iter().find_map(|step| step.problem), None);
}

#[tokio::test]
async fn nothing_of_it_is_left_in_history_snapshots_forks_or_stores() {
    let stores = memory_stores();
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    // Inline, a blob and chunks; the last as an editor saves.
    for times in [1, 2_000, 200_000] {
        put(&files, "/m/a", &SECRET.repeat(times)).await;
        files
            .create_snapshot("/", NewSnapshot::default())
            .await
            .unwrap();
    }
    put(&files, "/m/a.tmp", &SECRET.repeat(2_001)).await;
    mv(&files, "/m/a.tmp", "/m/a").await;
    put(&files, "/m/other", "stays").await;
    for (from, to) in [
        ("/m", "/shown"),
        ("/m", "/changed"),
        ("/shown", "/of-a-fork"),
    ] {
        fork(&files, from, to).await;
    }
    files
        .append("/changed/a", "more".into(), WriteOptions::default())
        .await
        .unwrap();
    // Now they are in the cache.
    tree(&files, At::Latest).await;

    let erased = files
        .erase("/m/a", Some(&["/m".into()]), None)
        .await
        .unwrap();
    assert_eq!((erased.contents.len(), stored(&stores).await), (5, (0, 0)));
    assert!(!files.exists("/m/a", At::Latest).await.unwrap());
    let _ = files
        .undo(UndoOptions::new(UndoWhat::Operation(erased.revision)))
        .await;
    let past =
        (2..=files.revision().await.unwrap().0).map(|revision| At::Revision(Revision(revision)));
    for at in past.chain([At::Latest]) {
        let all = format!("{:?}", tree(&files, at.clone()).await);
        assert!(!all.contains(SECRET), "{at}");
    }
    assert_eq!(text(&files, "/of-a-fork/other").await, "stays");
    put(&files, "/shown/a", "anew").await;
    assert_sound(&files).await;
}

#[tokio::test]
async fn a_copy_keeps_its_content_and_the_quota_is_given_back() {
    let quota = Some(nexus_api::Quota::default());
    let zone = Zone::open_metered(
        memory_stores(),
        Arc::new(Open),
        ZoneConfig::default(),
        quota,
    )
    .await
    .unwrap();
    let (files, long) = (zone.session(Context::system()), SECRET.repeat(2_000));
    put(&files, "/m/copy", &long).await;
    let before = zone.meter().unwrap().used();
    put(&files, "/m/a", &long).await;
    files.erase("/m/a", None, None).await.unwrap();
    files.gc(false).await.unwrap();
    assert_eq!(
        (text(&files, "/m/copy").await, zone.meter().unwrap().used()),
        (long, before)
    );
    assert_sound(&files).await;
}

#[tokio::test]
async fn a_file_that_was_removed_is_erased_afterwards() {
    let stores = memory_stores();
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    put(&files, "/m/a", SECRET).await;
    files
        .remove("/m/a", RemoveOptions::default())
        .await
        .unwrap();
    assert_eq!(stored(&stores).await, (1, 0));
    files
        .erase("/m/a", Some(&["/m".into()]), None)
        .await
        .unwrap();
    assert_eq!(stored(&stores).await, (0, 0));
    assert_eq!(
        files
            .erase("/m/never", None, None)
            .await
            .unwrap_err()
            .kind(),
        Kind::NotFound
    );
}

#[tokio::test]
async fn no_history_is_erased_by_bringing_its_file_among_memories() {
    let (_zone, files) = fresh().await;
    for path in [
        "/src/moved",
        "/src/dir/a",
        "/src/linked",
        "/src/forked/a",
        "/src/replaced",
        "/m/over",
    ] {
        put(&files, path, SECRET).await;
    }
    mv(&files, "/src/moved", "/m/moved").await;
    mv(&files, "/src/dir", "/m/dir").await;
    files
        .hard_link("/src/linked", "/m/linked", Default::default())
        .await
        .unwrap();
    fork(&files, "/src/forked", "/m/forked").await;
    mv(&files, "/m/over", "/src/replaced").await;
    mv(&files, "/src/replaced", "/m/back").await;
    for path in [
        "/m/moved",
        "/m/dir/a",
        "/m/linked",
        "/m/forked/a",
        "/m/back",
    ] {
        let refusal = files
            .erase(path, Some(&["/m".into()]), None)
            .await
            .unwrap_err();
        assert_eq!(
            (refusal.kind(), text(&files, path).await.as_str()),
            (Kind::PermissionDenied, SECRET),
            "{path}"
        );
    }
}

#[tokio::test]
async fn what_lives_elsewhere_is_not_erased_along() {
    let (_zone, files) = fresh().await;
    put(&files, "/m/theirs/a", SECRET).await;
    fork(&files, "/m/theirs", "/m/mine").await;
    assert_eq!(
        files
            .erase("/m/mine/a", None, None)
            .await
            .unwrap_err()
            .kind(),
        Kind::PermissionDenied
    );

    put(&files, "/m/b", "short-lived").await;
    let moved = files
        .rename("/m/b", "/m/theirs/a", MoveOptions::default())
        .await
        .unwrap();
    files
        .undo(UndoOptions::new(UndoWhat::Operation(moved.revision)))
        .await
        .unwrap();
    files.erase("/m/b", None, None).await.unwrap();
    assert_eq!(text(&files, "/m/theirs/a").await, SECRET);
}

#[tokio::test]
async fn a_file_that_changed_since_it_was_judged_is_not_erased() {
    let (_zone, files) = fresh().await;
    let etag = async || files.stat("/m/a", At::Latest).await.unwrap().etag;
    put(&files, "/m/a", "expired").await;
    let judged = etag().await;
    put(&files, "/m/a", "renewed").await;
    let refusal = files.erase("/m/a", None, judged).await.unwrap_err();
    assert_eq!(
        (refusal.kind(), text(&files, "/m/a").await.as_str()),
        (Kind::Conflict, "renewed")
    );

    files.erase("/m/a", None, etag().await).await.unwrap();
    let refusal = files.erase("/m/a", None, judged).await.unwrap_err();
    assert_eq!(refusal.kind(), Kind::NotFound);
}
