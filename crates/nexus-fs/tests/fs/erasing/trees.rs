//! Tests an administrator's erasure of everything that is or ever was at a path.

use nexus_fs::{At, LogQuery, OpenMode, RemoveOptions, Session, UndoOptions, UndoWhat};
use nexus_kernel::{Durability, Kind, Revision};
use nexus_service_api::Context;

use super::{SECRET, assert_sound, mv, stored};
use crate::forks::fork;
use crate::support::{fresh, memory_stores, open, put, text, tree};

async fn rm(files: &Session, path: &str) {
    let whole = RemoveOptions {
        recursive: true,
        ..RemoveOptions::default()
    };
    files.remove(path, whole).await.unwrap();
}

async fn erase(files: &Session, path: &str) -> nexus_api::EraseReport {
    let report = files.erase_tree(path, false).await.unwrap().report;
    for step in files.scrub_stores().await.unwrap() {
        assert!(step.unwrap().is_empty());
    }
    assert_sound(files).await;
    report
}

#[tokio::test]
async fn a_tree_goes_with_what_was_deleted_replaced_linked_or_forked() {
    let stores = memory_stores();
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    put(&files, "/d/earlier/a", SECRET).await;
    rm(&files, "/d").await;
    for times in [1, 2_000, 200_000] {
        put(&files, "/d/sub/a", &SECRET.repeat(times)).await;
    }
    put(&files, "/tmp/a", &SECRET.repeat(2)).await;
    mv(&files, "/tmp/a", "/d/sub/a").await;
    put(&files, "/d/deleted", SECRET).await;
    rm(&files, "/d/deleted").await;
    put(&files, "/d/linked", SECRET).await;
    let linking = files.hard_link("/d/linked", "/link", Default::default());
    linking.await.unwrap();
    let tags = [SECRET.to_owned()];
    for path in ["/d/sub", "/d/linked"] {
        let tagging = files.set_tags(path, &tags, &[], Durability::Sync);
        tagging.await.unwrap();
    }
    fork(&files, "/d", "/fork").await;
    put(&files, "/fork/sub/a", &SECRET.repeat(3)).await;
    put(&files, "/other", "stays").await;

    let before = files.revision().await.unwrap();
    let plan = files.erase_tree("/d", true).await.unwrap().report;
    assert_eq!(files.revision().await.unwrap(), before);
    let report = erase(&files, "/d").await;
    // Seven, and in the fork the version that it showed and the one that it wrote.
    assert_eq!((&plan.paths, plan.versions), (&report.paths, 9));
    assert!(report.copies.is_empty(), "{report:?}");
    assert_eq!(stored(&stores).await, (0, 0));

    let log = files.log(LogQuery::default()).await.unwrap().records;
    let erasure = log.last().unwrap();
    assert_eq!(erasure.operation.as_deref(), Some("erase"));
    let changes = log.iter().flat_map(|record| &record.changes);
    let sized: Vec<_> = changes.filter(|change| change.size > 0).collect();
    assert!(sized.len() == 1 && sized[0].path == "/other", "{sized:?}");
    let _ = files
        .undo(UndoOptions::new(UndoWhat::Operation(erasure.revision)))
        .await;
    for revision in 2..=files.revision().await.unwrap().0 {
        let at = At::Revision(Revision(revision));
        assert!(!format!("{:?}", tree(&files, at.clone()).await).contains(SECRET));
        for path in ["/d/sub", "/link", "/fork/linked"] {
            assert!(!format!("{:?}", files.tags(path, at.clone()).await).contains(SECRET));
        }
    }
    assert_eq!(text(&files, "/other").await, "stays");
    assert_sound(&files).await;
}

#[tokio::test]
async fn a_file_in_a_deleted_directory_is_erased_alone_and_again() {
    let stores = memory_stores();
    let zone = open(&stores).await;
    let files = zone.session(Context::system());
    put(&files, "/d/sub/a", SECRET).await;
    put(&files, "/d/sub/b", "stays").await;
    let then = At::Revision(files.revision().await.unwrap());
    rm(&files, "/d").await;
    for versions in [1, 0] {
        let report = erase(&files, "/d/sub/a").await;
        assert_eq!((report.files, report.versions), (1, versions));
    }
    assert_eq!(stored(&stores).await, (0, 0));
    assert_eq!(files.read("/d/sub/b", then).await.unwrap().bytes, "stays");
}

#[tokio::test]
async fn what_lives_elsewhere_stays_and_is_named() {
    let (_zone, files) = fresh().await;
    put(&files, "/d/a", SECRET).await;
    put(&files, "/copy", SECRET).await;
    put(&files, "/deleted-copy", SECRET).await;
    rm(&files, "/deleted-copy").await;
    put(&files, "/d/dir/moved", "moved").await;
    mv(&files, "/d/dir", "/away").await;
    put(&files, "/away/never-there", "later").await;
    let then = At::Revision(files.revision().await.unwrap());
    rm(&files, "/away/never-there").await;
    put(&files, "/origin/o", "original").await;
    fork(&files, "/origin", "/d/fork").await;
    fork(&files, "/origin", "/sibling").await;
    put(&files, "/sibling/o", "of the sibling").await;

    assert_eq!(
        erase(&files, "/d").await.copies,
        ["/away/moved", "/copy", "/deleted-copy", "/origin/o"]
    );
    for (path, content) in [
        ("/copy", SECRET),
        ("/away/moved", "moved"),
        ("/origin/o", "original"),
        ("/sibling/o", "of the sibling"),
    ] {
        assert_eq!(text(&files, path).await, content);
    }
    let later = files.read("/away/never-there", then).await.unwrap();
    assert_eq!(later.bytes, "later");
}

#[tokio::test]
async fn a_refused_erasure_changes_nothing() {
    let (_zone, files) = fresh().await;
    put(&files, "/d/a", SECRET).await;
    files
        .symlink("/d", "/link", Durability::Sync)
        .await
        .unwrap();
    let ino = files.stat("/d/a", At::Latest).await.unwrap().ino;
    let _open = files.open_handle(ino, OpenMode::default()).await.unwrap();
    for (path, kind) in [
        ("/", Kind::InvalidArgument),
        ("/link/a", Kind::InvalidArgument),
        ("/never", Kind::NotFound),
        ("/d", Kind::Conflict),
    ] {
        let refusal = files.erase_tree(path, false).await.unwrap_err();
        assert_eq!(refusal.kind(), kind, "{path}");
    }
    assert_eq!(erase(&files, "/link").await.files, 0);
    assert_eq!(text(&files, "/d/a").await, SECRET);
}
