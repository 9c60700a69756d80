//! Tests what follows the updates of a fork: erasure, concurrent requests, quotas and retention.

use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{RetentionLimits, SetQuota, Undo, UpdateFork, ask};
use nexus_fs::{Checkpoint, UndoProgress};
use nexus_kernel::{Freshness, KeyRange, Result, Scan, Timestamp};

use super::*;
use crate::support::text_at;

async fn update(files: &Session) {
    let fork = "/f".to_owned();
    files.update_fork(ask!(UpdateFork { fork })).await.unwrap();
}

async fn now(files: &Session) -> At {
    At::Revision(files.revision().await.unwrap())
}

#[tokio::test]
async fn an_erasure_finds_a_file_in_a_directory_that_the_origin_has_taken_away() {
    for ours in [Remove("d"), Rename("d", "g"), Rename("d/e", "g")] {
        for path in ["/f/d/e/secret", "/f/d", "/f"] {
            let (_zone, files) = fresh().await;
            diverged(&files, &[Write("d/e/secret", "secret")], &[]).await;
            let then = now(&files).await;
            Remove("d/e/secret").perform(&files, "/f").await;
            ours.perform(&files, "/t").await;
            update(&files).await;
            let origin = below(&files, "/t").await;
            files.erase_tree(path, false).await.unwrap();
            let left = text_at(&files, "/f/d/e/secret", then).await;
            assert_eq!(left, "", "{ours:?} {path}");
            assert_eq!(below(&files, "/t").await, origin, "{ours:?} {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_is_found_while_updates_give_its_directory_another_inode() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[]).await;
    for round in 0..30 {
        let path = format!("/f/new{round}/file");
        put(&files, &path, "mine").await;
        assert!(merge(&files, MergeStrategy::Report).await.applied);
        let updater = files.clone();
        let updating = tokio::spawn(async move { update(&updater).await });
        while !updating.is_finished() {
            assert_eq!(text(&files, &path).await, "mine");
            tokio::task::yield_now().await;
        }
        updating.await.unwrap();
    }
}

#[tokio::test]
async fn a_quota_inside_a_fork_counts_the_files_that_the_fork_still_stores() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[]).await;
    let (path, bytes) = ("/f/d".to_owned(), Some(10));
    let quota = ask!(SetQuota { path, bytes });
    files.set_quota(quota).await.unwrap();
    for round in 0..3 {
        put(&files, &format!("/f/d/new{round}"), "12345678").await;
        assert_eq!(files.quotas("/f/d").await.unwrap()[0].used, 8);
        assert!(merge(&files, MergeStrategy::Report).await.applied);
        update(&files).await;
        assert_eq!(files.quotas("/f/d").await.unwrap()[0].used, 0);
    }
}

/// Updates the fork once an undo has selected its changes.
struct Updating(Session);

#[async_trait]
impl Checkpoint<UndoProgress> for Updating {
    async fn reached(&self, so_far: &UndoProgress) -> Result<()> {
        if so_far.total > 0 {
            update(&self.0).await;
        }
        Ok(())
    }
}

#[tokio::test]
async fn an_undo_stops_if_an_update_overtakes_what_it_has_selected() {
    let (zone, files) = fresh().await;
    diverged(&files, &[], &[Remove("a")]).await;
    let mut context = Context::system();
    context.session = Some("work".into());
    Remove("a").perform(&zone.session(context), "/f").await;
    let session = Some("work".to_owned());
    let (undo, updating) = (ask!(Undo { session }), Updating(files.clone()));
    let undone = files.undo_in_parts(&undo, UndoProgress::default(), &updating);
    assert_eq!(undone.await.unwrap_err().kind(), Kind::Conflict);
    assert_eq!(below(&files, "/f").await, below(&files, "/t").await);
}

#[tokio::test]
async fn retention_drops_the_epochs_that_cannot_be_read() {
    let stores = memory_stores();
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    diverged(&files, &[Write("mine", "m")], &[]).await;
    let mut pinned = BTreeMap::new();
    for round in 0..40 {
        put(&files, "/f/a", &format!("{round}")).await;
        assert!(merge(&files, MergeStrategy::Report).await.applied);
        update(&files).await;
        if round == 20 {
            fork(&files, "/f", "/g").await;
            pinned = below(&files, "/g").await;
        }
    }
    put(&files, "/elsewhere", "e").await;
    let expected = below(&files, "/f").await;
    let stat = files.stat("/f/a", At::Latest).await.unwrap();
    let limits = RetentionLimits {
        max_age: Some(Duration::from_secs(1)),
        max_versions: None,
    };
    files.set_retention("/**", limits).await.unwrap();
    let later = Timestamp(stat.modified.0 + 3_600_000_000_000);
    files.compact(later, false).await.unwrap();
    for prefix in ["wu", "wo"] {
        let scan = Scan::forward(KeyRange::prefix(prefix.as_bytes()), 1_000);
        let rows = stores.metastore.scan(scan, Freshness::Linearizable).await;
        let rows = rows.unwrap().entries.len();
        assert!(rows < 15, "{prefix}: {rows}");
    }
    // Opening the zone again empties the cache.
    drop((files, zone));
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    assert_eq!(below(&files, "/f").await, expected);
    assert_eq!(below(&files, "/g").await, pinned);
    let version = files.stat("/f/a", At::Latest).await.unwrap().version;
    assert_eq!(version, stat.version);
}
