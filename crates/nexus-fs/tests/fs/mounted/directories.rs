//! Tests directories inside and above an attached bucket, which has no directories of its own.

use std::sync::Arc;
use std::time::Duration;

use nexus_driver_memory::MemoryExternalStore;
use nexus_fs::{
    At, MkdirOptions, MoveOptions, NewStoreMount, RemoveOptions, Replace, Session, UndoOptions,
    UndoWhat, Zone,
};
use nexus_kernel::{Durability, Freshness, KeyRange, Kind, Scan};
use nexus_service_api::Context;
use nexus_store_api::{Condition, ExternalStore};

use super::{MISSING, Mounted, OneBucket, mounted, names, store, stored, watched};
use crate::support::{open, put, text};

/// A directory in a bucket remains when its last file is removed through the zone, so the removal
/// can be undone.
#[tokio::test]
async fn a_directory_outlasts_its_last_file() {
    let Mounted { files, bucket, .. } = &mounted(&["d/e/only"]).await;
    let agent = files.acting_for(Some("run".into()), None);
    agent
        .remove("/m/d/e/only", RemoveOptions::default())
        .await
        .unwrap();
    assert_eq!(names(files, "/m").await, ["/m/d", "/m/d/e"]);
    let undo = UndoOptions::new(UndoWhat::OfSession("run".into()));
    files.undo(undo).await.unwrap();
    assert_eq!(stored(bucket, "d/e/only").await.unwrap(), "of d/e/only");

    bucket.delete("d/e/only", &Condition::None).await.unwrap();
    assert_eq!(files.sync_store("/m").await.unwrap().removed, 1);
}

async fn restarted(mounted: Mounted) -> (Zone, Session, Arc<MemoryExternalStore>) {
    let (stores, bucket) = (mounted.stores.clone(), mounted.bucket.clone());
    drop(mounted);
    let zone = open(&stores).await;
    let opener = Arc::new(OneBucket(bucket.clone()));
    zone.serve_external(opener).await.unwrap();
    let files = zone.session(Context::system());
    (zone, files, bucket)
}

/// An empty directory is part of its bucket after a restart, too.
#[tokio::test]
async fn an_empty_directory_stays_in_its_bucket() {
    let before = mounted(&[]).await;
    let made = before.files.mkdir("/m/d", MkdirOptions::default());
    made.await.unwrap();
    let (_zone, files, bucket) = restarted(before).await;
    put(&files, "/m/d/a", "text").await;
    assert_eq!(stored(&bucket, "d/a").await.unwrap(), "text");
}

/// What a mount changes in a directory that it knows from before a restart goes to the bucket.
#[tokio::test]
async fn a_directory_known_by_its_inode_stays_in_its_bucket() {
    let before = mounted(&["a/b/c/d/old"]).await;
    let dir = before.files.stat("/m/a/b/c/d", At::Latest).await.unwrap();
    let (_zone, files, bucket) = restarted(before).await;
    let (from, to) = ((dir.ino, "old"), (dir.ino, "new"));
    let renamed = files.rename_at(from, to, Replace::Allow, Durability::Sync);
    renamed.await.unwrap();
    assert!(stored(&bucket, "a/b/c/d/new").await.is_some());
}

/// A directory above a mounted store can be moved, and removed once the store is unmounted.
#[tokio::test]
async fn a_directory_above_a_store_is_not_removed() {
    let Mounted { files, bucket, .. } = &mounted(&["a"]).await;
    files.mount_store("/old/er/m", watched()).await.unwrap();
    files
        .rename("/old", "/new", MoveOptions::default())
        .await
        .unwrap();
    assert_eq!(text(files, "/new/er/m/a").await, "of a");
    let whole = RemoveOptions {
        recursive: true,
        ..RemoveOptions::default()
    };
    let refused = files.remove("/new", whole).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::Conflict, "{refused}");
    files.unmount_store("/new/er/m").await.unwrap();
    files.remove("/new", whole).await.unwrap();
    assert_eq!(stored(bucket, "a").await.unwrap(), "of a");
}

/// A store that cannot be opened leaves no directory that could be taken for it.
#[tokio::test]
async fn a_mount_that_fails_leaves_no_directory() {
    let Mounted { files, .. } = &mounted(&[]).await;
    let refused = files.mount_store("/x", NewStoreMount::new(MISSING)).await;
    assert_eq!(refused.unwrap_err().kind(), Kind::NotFound);
    assert!(!files.exists("/x", At::Latest).await.unwrap());
}

/// What is left in the zone of a folder that others removed is cleared away without the bucket.
#[tokio::test(start_paused = true)]
async fn a_folder_that_others_removed_is_cleared_away() {
    let Mounted {
        files,
        bucket,
        stores,
        ..
    } = &mounted(&["d/e/a"]).await;
    assert_eq!(text(files, "/m/d/e/a").await, "of d/e/a");
    bucket.delete("d/e/a", &Condition::None).await.unwrap();
    assert!(names(files, "/m").await.is_empty());
    store(bucket, "d/e/a", "of d/e/a").await;
    // Time goes on only when nothing else does.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let queue = Scan::forward(KeyRange::prefix("q"), 1);
    let queued = stores.metastore.scan(queue, Freshness::Linearizable).await;
    assert!(queued.unwrap().entries.is_empty());
    assert_eq!(text(files, "/m/d/e/a").await, "of d/e/a");
}

/// An undo takes directories out of a bucket with what was written in them, and can be undone itself.
#[tokio::test]
async fn directories_that_were_made_are_undone() {
    let Mounted { files, bucket, .. } = &mounted(&["a"]).await;
    let agent = files.acting_for(Some("run".into()), None);
    put(&agent, "/m/d/e/b", "text").await;
    put(&agent, "/m/d/c", "text").await;
    let undo = |session: &str| UndoOptions::new(UndoWhat::OfSession(session.into()));
    let other = files.acting_for(Some("undo".into()), None);
    other.undo(undo("run")).await.unwrap();
    assert_eq!(names(files, "/m").await, ["/m/a"]);
    files.undo(undo("undo")).await.unwrap();
    assert_eq!(stored(bucket, "d/e/b").await.unwrap(), "text");
}

/// An undo reaches the bucket in directories that nobody has looked at since a restart.
#[tokio::test]
async fn an_undo_after_a_restart_reaches_the_bucket() {
    let key = "a/b/c/d/e/f/g/h";
    let before = mounted(&[key]).await;
    let agent = before.files.acting_for(Some("run".into()), None);
    put(&agent, &format!("/m/{key}"), "text").await;
    let (_zone, files, bucket) = restarted(before).await;
    let undo = UndoOptions::new(UndoWhat::OfSession("run".into()));
    files.undo(undo).await.unwrap();
    assert_eq!(stored(&bucket, key).await.unwrap(), format!("of {key}"));
}
