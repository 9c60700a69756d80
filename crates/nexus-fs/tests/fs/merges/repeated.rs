//! Tests how a merge builds on the earlier merges of the same fork.

use nexus_api::{Merge, ReviewMerge, ask};
use nexus_fs::{At, MergeStrategy, RestoreOptions, Session, UndoOptions, UndoWhat};
use nexus_kernel::{Durability, Revision};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::Do::{self, Link, Mkdir, Remove, Rename, Write};
use super::review::{as_reviewed, review};
use super::{below, diverged, merge};
use crate::forks::fork;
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

/// Each change of the fork is also made by hand in `/expected`, at the place to which the target has
/// moved that entry. The remaining places hold unrelated entries.
#[tokio::test]
async fn entries_that_the_fork_keeps_replacing_are_followed_through_moves_and_swaps() {
    const PLACES: [&str; 5] = ["p", "d/q", "r", "s", "d/t"];
    const CONTENTS: [&str; 7] = ["1", "2", "3", "4", "5", "6", "7"];
    for seed in 0..24 {
        let mut rng = StdRng::seed_from_u64(seed);
        let are_links = seed % 2 == 0;
        let create = if are_links { Link } else { Write };
        let (_zone, files) = fresh().await;
        let on_target = async |actions: &[Do]| {
            for action in actions {
                action.perform(&files, "/t").await;
                action.perform(&files, "/expected").await;
            }
        };
        // The fork inherits the first entry and adds the second.
        on_target(&[Write("d/x", "x"), create("p", "inherited")]).await;
        fork(&files, "/t", "/f").await;
        merge_after(&files, &[create("d/q", "added")]).await;
        create("d/q", "added").perform(&files, "/expected").await;
        on_target(&[create("r", "r"), create("s", "s"), create("d/t", "t")]).await;

        let mut places = PLACES;
        for content in CONTENTS {
            let (i, j) = (rng.random_range(0..2), rng.random_range(0..places.len()));
            if i != j {
                let (a, b) = (places[i], places[j]);
                on_target(&[Rename(a, "tmp"), Rename(b, a), Rename("tmp", b)]).await;
                places.swap(i, j);
            }
            let entry = rng.random_range(0..2);
            let replaces = are_links || rng.random_bool(0.7);
            let save = |path| match replaces {
                true => vec![create("tmp", content), Rename("tmp", path)],
                false => vec![Write(path, content)],
            };
            merge_after(&files, &save(PLACES[entry])).await;
            for action in save(places[entry]) {
                action.perform(&files, "/expected").await;
            }
            let expected = below(&files, "/expected").await;
            assert_eq!(below(&files, "/t").await, expected, "seed {seed}");
        }
        merge_after(&files, &[Remove("p"), Remove("d/q")]).await;
        for place in &places[..2] {
            Remove(place).perform(&files, "/expected").await;
        }
        let expected = below(&files, "/expected").await;
        assert_eq!(below(&files, "/t").await, expected, "seed {seed}");
    }
}

#[tokio::test]
async fn a_file_is_followed_after_the_fork_replaced_its_directory() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[Rename("d/x", "c"), Write("d/x", "other")]).await;
    merge_after(&files, &[Remove("d"), Write("d/x", "1")]).await;
    merge_after(&files, &[Write("d/x", "2")]).await;
    assert_eq!(text(&files, "/t/c").await, "2");
    assert_eq!(text(&files, "/t/d/x").await, "other");
}

#[tokio::test]
async fn a_backup_in_the_target_is_not_followed_after_the_fork_replaced_the_file() {
    for removed in ["d/x", "d"] {
        let (_zone, files) = fresh().await;
        diverged(&files, &[], &[Rename("d", "e")]).await;
        merge_after(&files, &[Write("d/x", "1\n2\n3\n")]).await;
        Rename("e/x", "e/x~").perform(&files, "/t").await;
        Write("e/x", "1\n2\nC\n").perform(&files, "/t").await;
        merge_after(&files, &[Remove(removed), Write("d/x", "A\n2\n3\n")]).await;
        Rename("e/x~", "old").perform(&files, "/t").await;
        merge_after(&files, &[Write("d/x", "B\n2\n3\n")]).await;
        assert_eq!(text(&files, "/t/e/x").await, "B\n2\nC\n");
        assert_eq!(text(&files, "/t/old").await, "1\n2\n3\n");
    }
}

#[tokio::test]
async fn a_backup_is_followed_if_another_file_of_the_fork_took_its_name() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[Rename("a", "a.bak")]).await;
    merge_after(&files, &[Write("b", "b")]).await;
    Rename("b", "a").perform(&files, "/t").await;
    merge_after(&files, &[Remove("a"), Write("a", "1")]).await;
    merge_after(&files, &[Write("a", "2")]).await;
    assert_eq!(text(&files, "/t/a.bak").await, "2");
    assert_eq!(text(&files, "/t/a").await, "b");
}

#[tokio::test]
async fn a_replaced_hard_link_is_not_followed_to_its_other_name() {
    let (_zone, files) = fresh().await;
    Write("a", "1\n2\n3\n").perform(&files, "/t").await;
    files
        .hard_link("/t/a", "/t/b", Durability::Sync)
        .await
        .unwrap();
    fork(&files, "/t", "/f").await;
    Remove("a").perform(&files, "/t").await;
    Write("a", "1\n2\nC\n").perform(&files, "/t").await;
    Remove("b").perform(&files, "/f").await;
    Write("b", "b").perform(&files, "/f").await;
    merge_after(&files, &[Remove("a"), Write("a", "A\n2\n3\n")]).await;
    merge_after(&files, &[Write("a", "B\n2\n3\n")]).await;
    assert_eq!(text(&files, "/t/a").await, "B\n2\nC\n");
    assert_eq!(text(&files, "/t/b").await, "b");
}

/// The target has a separate file for each name, so the name that remains must not lead to the other's file.
#[tokio::test]
async fn a_hard_link_that_was_merged_as_a_copy_keeps_its_own_counterpart() {
    let replacements: [(&[Do], &[Do]); 5] = [
        (&[Remove("a"), Write("a", "saved")], &[Remove("n/b")]),
        (&[Remove("a"), Write("a", "saved")], &[Write("n/b", "b")]),
        (&[Remove("a"), Write("a", "saved")], &[Rename("n/b", "c")]),
        (
            &[Rename("n", "m"), Remove("a"), Write("a", "saved")],
            &[Write("m/b", "b")],
        ),
        (
            &[
                Remove("n/b"),
                Write("n/b", "b"),
                Rename("a", "z"),
                Write("a", "saved"),
            ],
            &[Write("z", "z")],
        ),
    ];
    for (replacement, later) in replacements {
        for (file, link) in [("a", "n/b"), ("n/b", "a")] {
            let (_zone, files) = fresh().await;
            Write("n/other", "other").perform(&files, "/t").await;
            Write(file, "old").perform(&files, "/t").await;
            fork(&files, "/t", "/f").await;
            let (file, link) = (format!("/f/{file}"), format!("/f/{link}"));
            let linked = files.hard_link(&file, &link, Durability::Sync);
            linked.await.unwrap();
            for actions in [&[][..], replacement, later] {
                merge_after(&files, actions).await;
                let (target, fork) = (below(&files, "/t").await, below(&files, "/f").await);
                assert_eq!(target, fork, "{link}: {replacement:?}, {later:?}");
            }
        }
    }
}

#[tokio::test]
async fn nothing_is_moved_into_a_file_that_a_partial_merge_kept_instead_of_a_directory() {
    let (_zone, files) = fresh().await;
    diverged(
        &files,
        &[Mkdir("n"), Write("z", "z")],
        &[Write("n", "file")],
    )
    .await;
    let request = ask!(ReviewMerge {
        fork: "/f".into(),
        strategy: MergeStrategy::Ours,
    });
    let entries = files.review_merge(&request).await.unwrap().entries;
    let request = ask!(Merge {
        fork: "/f".into(),
        strategy: MergeStrategy::Ours,
        only: Some(vec![as_reviewed(&entries[0])]),
    });
    assert!(files.merge_requested(&request).await.unwrap().applied);
    Rename("a", "n/a").perform(&files, "/f").await;
    Remove("z").perform(&files, "/f").await;
    let before = below(&files, "/t").await;
    assert_eq!(review(&files).await.unresolved, 1);
    assert!(merge(&files, MergeStrategy::Ours).await.applied);
    assert_eq!(below(&files, "/t").await, before);
}
