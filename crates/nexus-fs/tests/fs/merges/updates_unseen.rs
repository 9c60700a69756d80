//! Tests that the update of a fork hides nothing from erasures, listings, open files and rollbacks.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use nexus_api::{RetentionLimits, UpdateFork, ask};
use nexus_fs::{GrepQuery, ListOptions, NewSnapshot, OpenMode, Zone, ZoneConfig};
use nexus_kernel::{Result, Timestamp};
use nexus_service_api::{Action, Authorizer, Target};

use super::*;
use crate::support::text_at;

async fn update(files: &Session) {
    let fork = "/f".to_owned();
    files.update_fork(ask!(UpdateFork { fork })).await.unwrap();
}

/// Changes the origin, so that the update begins an epoch.
async fn follow(files: &Session) {
    let revision = files.revision().await.unwrap();
    put(files, "/t/other", &revision.0.to_string()).await;
    update(files).await;
}

/// Collects all history that is not pinned.
async fn collect(files: &Session) {
    put(files, "/elsewhere", "e").await;
    let last = files.stat("/elsewhere", At::Latest).await.unwrap();
    let limits = RetentionLimits {
        max_age: Some(Duration::from_secs(1)),
        max_versions: None,
    };
    files.set_retention("/**", limits).await.unwrap();
    let later = Timestamp(last.modified.0 + 3_600_000_000_000);
    files.compact(later, false).await.unwrap();
}

#[tokio::test]
async fn an_erasure_finds_a_file_that_only_a_snapshot_holds() {
    let cases: [&[(Do, &str)]; 3] = [
        &[(Remove("d"), "/f")],
        &[(Rename("d", "g"), "/f")],
        &[(Remove("d"), "/t"), (Write("d/new", "n"), "/f")],
    ];
    for deeds in cases {
        for path in ["/f/d/secret", "/f/d", "/f"] {
            let (_zone, files) = fresh().await;
            diverged(&files, &[Write("d/secret", "secret")], &[]).await;
            let snapshot = files.create_snapshot("/", NewSnapshot::default()).await;
            let then = At::Revision(snapshot.unwrap().revision);
            Remove("d/secret").perform(&files, "/f").await;
            for (deed, top) in deeds {
                follow(&files).await;
                deed.perform(&files, top).await;
            }
            follow(&files).await;
            follow(&files).await;
            collect(&files).await;
            assert_eq!(text_at(&files, "/f/d/secret", then.clone()).await, "secret");
            files.erase_tree(path, false).await.unwrap();
            let left = text_at(&files, "/f/d/secret", then.clone()).await;
            assert_eq!(left, "", "{deeds:?} {path}");
            assert_eq!(text_at(&files, "/t/d/x", then).await, "x\n");
        }
    }
}

/// Allows everything, and updates the fork in the middle of a request, after a number of checks.
#[derive(Default)]
struct Interrupting(Mutex<Option<(Session, usize)>>);

impl Interrupting {
    /// Returns whether the update is still to come.
    async fn count(&self) -> bool {
        let waiting = self.0.lock().unwrap().take();
        match waiting {
            Some((files, 0)) => Box::pin(update(&files)).await,
            Some((files, left)) => *self.0.lock().unwrap() = Some((files, left - 1)),
            None => {}
        }
        self.0.lock().unwrap().is_some()
    }
}

#[async_trait]
impl Authorizer for Interrupting {
    async fn authorize(&self, _: &Context, _: Action, _: Target<'_>) -> Result<()> {
        self.count().await;
        Ok(())
    }

    async fn visible(&self, _: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        self.count().await;
        Ok(vec![true; targets.len()])
    }

    async fn sees_all_below(&self, _: &Context, _: Target<'_>) -> bool {
        !self.count().await
    }
}

async fn paths_below(files: &Session, cursor: Option<&str>) -> Vec<String> {
    let options = ListOptions {
        recursive: true,
        details: true,
        cursor: cursor.map(str::to_owned),
        ..ListOptions::default()
    };
    let page = files.list("/f/new", options).await.unwrap();
    page.entries.into_iter().map(|it| it.path).collect()
}

#[tokio::test]
async fn a_read_misses_nothing_while_an_update_renumbers_what_it_reads() {
    for read in ["list", "resume", "tags", "grep"] {
        for checks in 0..7 {
            let rules = Arc::new(Interrupting::default());
            let zone = Zone::open(memory_stores(), rules.clone(), ZoneConfig::default());
            let zone = zone.await.unwrap();
            let files = zone.session(Context::system());
            let work = [
                Write("new/d/a", "needle"),
                Write("new/d/b", "needle"),
                Tag("new/d/a", "mine"),
            ];
            diverged(&files, &work, &[]).await;
            assert!(merge(&files, MergeStrategy::Report).await.applied);
            let all = ["/f/new/d", "/f/new/d/a", "/f/new/d/b"];
            *rules.0.lock().unwrap() = Some((files.clone(), checks));
            let (found, expected) = match read {
                "list" => (paths_below(&files, None).await, &all[..]),
                "resume" => (paths_below(&files, Some("n:d/a")).await, &all[2..]),
                "tags" => (files.tags(all[1], At::Latest).await.unwrap(), &["mine"][..]),
                _ => {
                    let query = GrepQuery {
                        path: "/f/new".to_owned(),
                        pattern: "needle".to_owned(),
                        ..GrepQuery::default()
                    };
                    let found: Vec<_> = files.grep(query).try_collect().await.unwrap();
                    (
                        found.iter().map(|it| it.path.to_string()).collect(),
                        &all[1..],
                    )
                }
            };
            assert_eq!(found, expected, "{read} after {checks} checks");
            *rules.0.lock().unwrap() = None;
        }
    }
}

#[tokio::test]
async fn an_open_file_outlives_the_update_that_takes_its_name() {
    let content = "old".repeat(100_000);
    for ours in [Remove("d/big"), Rename("a", "d/big"), Remove("d")] {
        let (_zone, files) = fresh().await;
        put(&files, "/t/d/big", &content).await;
        diverged(&files, &[], &[]).await;
        let ino = files.stat("/f/d/big", At::Latest).await.unwrap().ino;
        let file = files.open_handle(ino, OpenMode::ReadWrite).await.unwrap();
        ours.perform(&files, "/t").await;
        follow(&files).await;
        assert_eq!(file.stat().await.unwrap().links, 0, "{ours:?}");
        follow(&files).await;
        collect(&files).await;
        files.gc(false).await.unwrap();
        assert_eq!(file.read(3, 3).await.unwrap(), "old", "{ours:?}");
        file.write(0, Bytes::from("new")).await.unwrap();
        file.fsync().await.unwrap();
        follow(&files).await;
        assert_eq!(file.read(0, 6).await.unwrap(), "newold", "{ours:?}");
        let origin = below(&files, "/t").await;
        assert_eq!(below(&files, "/f").await, origin, "{ours:?}");
        file.close().await.unwrap();
        assert_eq!(files.getattr(ino).await.unwrap_err().kind(), Kind::NotFound);
        assert!(
            merge(&files, MergeStrategy::Report)
                .await
                .conflicts
                .is_empty()
        );
        assert_eq!(below(&files, "/t").await, origin, "{ours:?}");
    }
}

#[tokio::test]
async fn a_rollback_warns_if_it_drops_what_an_update_has_brought() {
    let edit = Write("a", "1\n2\norigin\n");
    let own = Write("a", "fork\n2\n3\n");
    let cases: [(&[Do], Do, u64, usize); 5] = [
        (&[], edit, 1, 1),
        (&[own], edit, 1, 1),
        (&[own], edit, 2, 1),
        (&[own], Write("d/x", "origin"), 1, 0),
        (&[own], Mode("a", 0o600), 1, 0),
    ];
    for (theirs, ours, version, warnings) in cases {
        let (_zone, files) = fresh().await;
        diverged(&files, theirs, &[ours]).await;
        update(&files).await;
        let updated = files.stat("/f/a", At::Latest).await.unwrap().version;
        let back = files.rollback("/f/a", version, Durability::Sync).await;
        assert_eq!(
            back.unwrap().warnings.len(),
            warnings,
            "{theirs:?} {ours:?}"
        );
        let again = files.rollback("/f/a", updated, Durability::Sync).await;
        assert!(again.unwrap().warnings.is_empty(), "{theirs:?} {ours:?}");
    }
}
