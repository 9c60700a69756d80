//! Tests that the update of a fork hides nothing from erasures, listings, open files and rollbacks.

use std::time::Duration;

use nexus_api::{RetentionLimits, UpdateFork, ask};
use nexus_fs::NewSnapshot;
use nexus_kernel::Timestamp;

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
