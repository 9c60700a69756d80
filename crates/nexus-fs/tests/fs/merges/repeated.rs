//! Tests how a merge builds on the earlier merges of the same fork.

use nexus_fs::{At, MergeStrategy, RestoreOptions, Session, UndoOptions, UndoWhat};
use nexus_kernel::Revision;

use super::Do::{self, Mkdir, Remove, Rename, Write};
use super::{below, diverged, merge};
use crate::support::{fresh, text};

/// Changes the fork, merges it without conflicts, and returns the commit.
async fn merge_after(files: &Session, actions: &[Do]) -> Option<Revision> {
    for action in actions {
        action.perform(files, "/f").await;
    }
    let report = merge(files, MergeStrategy::Report).await;
    assert!(report.applied, "{actions:?}: {report:?}");
    report.revision
}

async fn undo(files: &Session, revision: Revision) -> Revision {
    let options = UndoOptions::new(UndoWhat::Operation(revision));
    files.undo(options).await.unwrap().revisions[0]
}

#[tokio::test]
async fn undone_merges_are_merged_again() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[]).await;
    merge_after(&files, &[Write("unwanted", "u")]).await;
    Remove("unwanted").perform(&files, "/t").await;
    let first = merge_after(&files, &[Write("n/f", "n"), Remove("d")]).await;
    let second = merge_after(&files, &[Write("a", "A\n2\n3\n")]).await;
    // More empty merges than the history remembers.
    for _ in 0..110 {
        assert_eq!(merge_after(&files, &[]).await, None);
    }
    let merged = below(&files, "/t").await;
    undo(&files, second.unwrap()).await;
    undo(&files, first.unwrap()).await;
    merge_after(&files, &[]).await;
    assert_eq!(below(&files, "/t").await, merged);
}

#[tokio::test]
async fn an_undone_merge_can_be_repeated_with_another_strategy() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[Write("a", "A\n")], &[Write("a", "B\n")]).await;
    let marked = merge(&files, MergeStrategy::Markers).await;
    undo(&files, marked.revision.unwrap()).await;
    merge(&files, MergeStrategy::Theirs).await;
    assert_eq!(text(&files, "/t/a").await, "A\n");
}

#[tokio::test]
async fn a_merge_that_was_redone_is_not_merged_again() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[]).await;
    let merged = merge_after(&files, &[Write("n", "n")]).await.unwrap();
    undo(&files, undo(&files, merged).await).await;
    Remove("n").perform(&files, "/t").await;
    assert_eq!(merge_after(&files, &[]).await, None);
}

#[tokio::test]
async fn an_entry_that_a_merge_added_is_followed_when_the_target_moves_it() {
    for (moved, path) in [(Rename("n", "m"), "/t/m/f"), (Rename("n/f", "g"), "/t/g")] {
        let (_zone, files) = fresh().await;
        diverged(&files, &[], &[]).await;
        merge_after(&files, &[Write("n/f", "1")]).await;
        moved.perform(&files, "/t").await;
        merge_after(&files, &[Write("unrelated", "u")]).await;
        merge_after(&files, &[Write("n/f", "2")]).await;
        assert_eq!(text(&files, path).await, "2");
        merge_after(&files, &[Remove("n/f"), Write("n/f", "3")]).await;
        assert_eq!(text(&files, path).await, "3");
        merge_after(&files, &[Remove("n/f")]).await;
        assert!(!files.exists(path, At::Latest).await.unwrap());
    }
}

#[tokio::test]
async fn an_added_file_that_the_target_moved_over_another_is_not_mistaken_for_it() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[Rename("d", "moved")]).await;
    merge_after(&files, &[Write("d/n/p", "same"), Write("d/n/q", "same")]).await;
    Rename("moved/n/q", "moved/n/p").perform(&files, "/t").await;
    merge_after(&files, &[Write("unrelated", "u")]).await;
    merge_after(&files, &[Remove("d/n/p")]).await;
    assert_eq!(text(&files, "/t/moved/n/p").await, "same");
    merge_after(&files, &[Write("d/n/q", "edited")]).await;
    assert_eq!(text(&files, "/t/moved/n/p").await, "edited");
}

#[tokio::test]
async fn a_file_that_both_sides_added_is_followed_through_empty_merges() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[Write("p", "same")], &[Write("p", "same")]).await;
    assert_eq!(merge_after(&files, &[]).await, None);
    Rename("p", "q").perform(&files, "/t").await;
    Write("p", "other").perform(&files, "/t").await;
    assert_eq!(merge_after(&files, &[]).await, None);
    merge_after(&files, &[Write("p", "edited")]).await;
    assert_eq!(text(&files, "/t/q").await, "edited");
    assert_eq!(text(&files, "/t/p").await, "other");
}

/// The target's original `d` ends up as `c`, and no longer stands for the fork's original `d`.
#[tokio::test]
async fn a_directory_that_is_restored_in_the_fork_gets_a_new_counterpart() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[]).await;
    let start = At::Revision(files.revision().await.unwrap());
    merge_after(&files, &[Remove("d"), Write("d/x", "1")]).await;
    merge_after(&files, &[Rename("d", "c"), Mkdir("d")]).await;
    let options = RestoreOptions::default();
    files.restore("/f/d", start, options).await.unwrap();
    for actions in [&[][..], &[Write("d/x", "2"), Write("c/x", "3")]] {
        merge_after(&files, actions).await;
        assert_eq!(below(&files, "/t").await, below(&files, "/f").await);
    }
}
