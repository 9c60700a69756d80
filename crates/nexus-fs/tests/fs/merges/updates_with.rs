//! Tests the update of a fork together with undo, restore, erasure and restrictions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use nexus_api::{ForkUpdate, UpdateFork, ask};
use nexus_fs::{RestoreOptions, UndoOptions, UndoReport, UndoWhat, Zone, ZoneConfig};
use nexus_kernel::{Result, Revision};
use nexus_service_api::{Action, Authorizer, Target};

use super::*;
use crate::support::text_at;

const RUN: &str = "/.run-20270104-100000-abcd";

async fn update(files: &Session, path: &str) -> Result<ForkUpdate> {
    let fork = path.to_owned();
    files.update_fork(ask!(UpdateFork { fork })).await
}

async fn done(files: &Session, deed: Do, top: &str) -> Revision {
    deed.perform(files, top).await;
    files.revision().await.unwrap()
}

async fn undo(files: &Session, what: UndoWhat) -> Result<UndoReport> {
    files.undo(UndoOptions::new(what)).await
}

async fn ino(files: &Session, path: &str) -> u64 {
    files.stat(path, At::Latest).await.unwrap().ino.0
}

#[tokio::test]
async fn a_restore_does_not_cross_an_update() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[Write("mine", "f")], &[]).await;
    let early = At::Revision(done(&files, Write("d/x", "origin"), "/t").await);
    let updated = update(&files, "/f").await.unwrap().revision.unwrap();
    let expected = below(&files, "/f").await;
    for path in ["/f", "/f/d", "/f/a", "/"] {
        let restored = files.restore(path, early.clone(), RestoreOptions::default());
        assert_eq!(restored.await.unwrap_err().kind(), Kind::Conflict, "{path}");
    }
    Remove("a").perform(&files, "/f").await;
    let restored = files.restore("/f", At::Revision(updated), RestoreOptions::default());
    restored.await.unwrap();
    assert_eq!(below(&files, "/f").await, expected);
}

#[tokio::test]
async fn the_forks_own_work_is_undone_across_an_update() {
    for deed in [
        Write("a", "A\n"),
        Write("new", "n"),
        Remove("a"),
        Rename("a", "b"),
    ] {
        let (_zone, files) = fresh().await;
        diverged(&files, &[], &[Write("d/x", "origin")]).await;
        let operation = done(&files, deed, "/f").await;
        update(&files, "/f").await.unwrap();
        undo(&files, UndoWhat::Operation(operation)).await.unwrap();
        let origin = below(&files, "/t").await;
        assert_eq!(below(&files, "/f").await, origin, "{deed:?}");
    }
}

#[tokio::test]
async fn an_undo_does_not_take_back_what_the_origin_did() {
    for (theirs, ours) in [
        (Remove("a"), Remove("a")),
        (Write("a", "A\n"), Write("a", "A\n")),
        (Rename("a", "b"), Rename("a", "b")),
    ] {
        let (_zone, files) = fresh().await;
        diverged(&files, &[], &[ours]).await;
        let (from, origin) = (done(&files, theirs, "/f").await, below(&files, "/t").await);
        update(&files, "/f").await.unwrap();
        let refused = undo(&files, UndoWhat::Operation(from)).await.unwrap_err();
        assert_eq!(refused.kind(), Kind::Conflict, "{theirs:?}");
        let report = undo(&files, UndoWhat::Range { from, to: from }).await;
        assert_eq!(report.unwrap().remaining[0].cause, "updated");
        assert_eq!(below(&files, "/f").await, origin, "{theirs:?}");
    }
}

#[tokio::test]
async fn a_session_is_undone_after_its_fork_was_merged_and_updated() {
    let (zone, files) = fresh().await;
    diverged(&files, &[], &[]).await;
    let mut context = Context::system();
    context.session = Some("work".into());
    let (worker, mut expected) = (zone.session(context), below(&files, "/t").await);
    for deed in [Write("a", "A\n"), Write("new", "n"), Remove("raw")] {
        deed.perform(&worker, "/f").await;
    }
    assert!(merge(&files, MergeStrategy::Report).await.applied);
    put(&files, "/t/other", "o").await;
    expected.insert("other".to_owned(), Some("o".to_owned()));
    update(&files, "/f").await.unwrap();
    let report = undo(&files, UndoWhat::OfSession("work".to_owned())).await;
    assert_eq!(report.unwrap().remaining, []);
    assert_eq!(below(&files, "/t").await, expected);
    update(&files, "/f").await.unwrap();
    assert_eq!(below(&files, "/f").await, expected);
}

#[tokio::test]
async fn an_erasure_finds_a_file_that_was_deleted_before_an_update() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[Write("other", "o")]).await;
    let then = At::Revision(done(&files, Write("d/secret", "secret"), "/f").await);
    Remove("d/secret").perform(&files, "/f").await;
    update(&files, "/f").await.unwrap();
    files.erase_tree("/f/d/secret", false).await.unwrap();
    assert_eq!(text_at(&files, "/f/d/secret", then).await, "");
}

/// Allows everything, and tells that one inode is restricted.
struct Restricting(AtomicU64);

#[async_trait]
impl Authorizer for Restricting {
    async fn authorize(&self, _: &Context, _: Action, _: Target<'_>) -> Result<()> {
        Ok(())
    }

    async fn visible(&self, _: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        Ok(vec![true; targets.len()])
    }

    async fn sees_all_below(&self, _: &Context, _: Target<'_>) -> bool {
        true
    }

    fn restricts(&self, inodes: &[u64]) -> Result<bool> {
        Ok(inodes.contains(&self.0.load(Ordering::SeqCst)))
    }

    fn guards_run_forks(&self) -> bool {
        true
    }
}

/// The roles in a run fork follow from the low bits of its inode numbers.
#[tokio::test]
async fn what_arrives_in_a_run_fork_stays_below_its_restriction() {
    let rules = Arc::new(Restricting(AtomicU64::new(0)));
    let zone = Zone::open(memory_stores(), rules.clone(), ZoneConfig::default());
    let zone = zone.await.unwrap();
    let files = zone.session(Context::system());
    put(&files, "/t/d/e/y", "y").await;
    fork(&files, "/t", RUN).await;
    Write("n/mine", "m").perform(&files, RUN).await;
    put(&files, "/t/n/secret", "s").await;
    let restricted = ino(&files, "/t/n").await;
    rules.0.store(restricted, Ordering::SeqCst);
    update(&files, RUN).await.unwrap();
    assert_eq!(
        ino(&files, &format!("{RUN}/n")).await % (1 << 32),
        restricted
    );
    assert_eq!(text(&files, &format!("{RUN}/n/mine")).await, "m");

    Rename("d/e", "taken").perform(&files, RUN).await;
    rules.0.store(ino(&files, "/t/d").await, Ordering::SeqCst);
    put(&files, "/t/d/e/secret", "s").await;
    let refused = update(&files, RUN).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::Conflict);
    assert!(!below(&files, RUN).await.contains_key("taken/secret"));
}
