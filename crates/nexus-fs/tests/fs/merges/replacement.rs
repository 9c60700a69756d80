//! Tests merges of a file that was replaced, while the old file keeps another name.

use nexus_fs::{MergeConflictKind, MergeStrategy};
use nexus_kernel::Durability;

use super::Do::{Remove, Rename, Write};
use super::{below, diverged, merge};
use crate::forks::fork;
use crate::support::{fresh, put, text};

#[tokio::test]
async fn replacing_one_hard_link_leaves_the_others() {
    for (replacement, other) in [("new", "old"), ("new", "edited"), ("old", "edited")] {
        let (_zone, files) = fresh().await;
        put(&files, "/t/a", "old").await;
        for link in ["/t/b", "/outside"] {
            files
                .hard_link("/t/a", link, Durability::Sync)
                .await
                .unwrap();
        }
        fork(&files, "/t", "/f").await;
        for action in [Remove("a"), Write("a", replacement), Write("b", other)] {
            action.perform(&files, "/f").await;
        }
        assert!(merge(&files, MergeStrategy::Report).await.applied);
        assert_eq!(below(&files, "/t").await, below(&files, "/f").await);
        assert_eq!(text(&files, "/outside").await, other);
    }
}

#[tokio::test]
async fn a_save_with_a_backup_is_merged_with_an_edit_on_the_other_side() {
    for backup in ["a~", "a.bak", "a.orig", "old-a"] {
        let save = &[Rename("a", backup), Write("a", "A\n2\n3\n")][..];
        let edit = &[Write("a", "1\n2\nC\n")][..];
        for (theirs, ours) in [(save, edit), (edit, save)] {
            let (_zone, files) = fresh().await;
            diverged(&files, theirs, ours).await;
            assert_eq!(
                merge(&files, MergeStrategy::Report).await.backups,
                [format!("/t/{backup}")]
            );
            assert_eq!(text(&files, "/t/a").await, "A\n2\nC\n", "{theirs:?}");
        }
    }
}

#[tokio::test]
async fn a_save_with_a_backup_conflicts_with_an_edit_of_the_same_line() {
    for (strategy, expected) in [
        (MergeStrategy::Ours, "B\n2\n3\n"),
        (MergeStrategy::Theirs, "A\n2\n3\n"),
    ] {
        let (_zone, files) = fresh().await;
        diverged(
            &files,
            &[Rename("a", "a~"), Write("a", "A\n2\n3\n")],
            &[Write("a", "B\n2\n3\n")],
        )
        .await;
        let report = merge(&files, strategy).await;
        assert_eq!(report.conflicts[0].kind, MergeConflictKind::Content);
        assert_eq!(text(&files, "/t/a").await, expected);
    }
}

#[tokio::test]
async fn a_file_that_was_moved_and_saved_is_merged_with_an_edit_on_the_other_side() {
    let save = &[
        Rename("a", "moved"),
        Remove("moved"),
        Write("moved", "A\n2\n3\n"),
    ][..];
    let edit = &[Write("a", "1\n2\nC\n")][..];
    for (theirs, ours) in [(save, edit), (edit, save)] {
        let (_zone, files) = fresh().await;
        diverged(&files, theirs, ours).await;
        assert!(merge(&files, MergeStrategy::Report).await.applied);
        assert_eq!(text(&files, "/t/moved").await, "A\n2\nC\n", "{theirs:?}");
    }
}
