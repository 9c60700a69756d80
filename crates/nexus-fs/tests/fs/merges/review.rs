//! Tests reviews, merges of what was reviewed, partial merges, and the authors of merged work.

use std::sync::Arc;

use nexus_api::{ListSaves, Merge, MergeEntry, MergeReview, ReviewMerge, SelectedEntry, ask};
use nexus_fs::{At, DIFF_BYTES_MAX, LogQuery, MergeReport, Session, UndoOptions, UndoWhat, Zone};
use nexus_kernel::{Kind, Result};
use nexus_service_api::{Context, Principal, PrincipalKind};

use super::Do::{Mode, Remove, Rename, Write};
use super::{Do, below};
use crate::forks::fork;
use crate::rights::confined;
use crate::support::{fresh, put, text};

pub(super) async fn review(files: &Session) -> MergeReview {
    let request = ask!(ReviewMerge {
        fork: "/f".into(),
        diffs: true
    });
    files.review_merge(&request).await.unwrap()
}

pub(super) fn as_reviewed(entry: &MergeEntry) -> SelectedEntry {
    SelectedEntry {
        path: entry.path.clone(),
        digest: Some(entry.digest.clone()),
    }
}

fn listed(review: &MergeReview) -> Vec<String> {
    Vec::from_iter(
        review
            .entries
            .iter()
            .map(|it| format!("{} {}", it.kind, it.path)),
    )
}

async fn perform(files: &Session, top: &str, all: &[Do]) {
    for one in all {
        one.perform(files, top).await;
    }
}

async fn forked(in_fork: &[Do]) -> (Zone, Session) {
    let (zone, files) = fresh().await;
    for path in ["/t/a", "/t/b", "/t/src/pay", "/t/src/same"] {
        put(&files, path, "1\n2\n3\n4\n5\n").await;
    }
    fork(&files, "/t", "/f").await;
    perform(&files, "/f", in_fork).await;
    (zone, files)
}

async fn merge_only(files: &Session, paths: &[&str]) -> Result<MergeReport> {
    let only = paths.iter().map(|path| SelectedEntry {
        path: (*path).to_owned(),
        digest: None,
    });
    let request = ask!(Merge {
        fork: "/f".into(),
        only: Some(only.collect())
    });
    files.merge_requested(&request).await
}

async fn merge_as(files: &Session, review: &MergeReview) -> Result<MergeReport> {
    let request = ask!(Merge {
        fork: "/f".into(),
        reviewed: Some(review.token.clone())
    });
    files.merge_requested(&request).await
}

#[tokio::test]
async fn a_review_shows_the_result_inside_a_renamed_directory() {
    let in_fork = [
        Rename("src", "lib"),
        Write("lib/pay", "one\n2\n3\n4\n5\n"),
        Write("lib/new", "new\n"),
        Mode("a", 0o755),
    ];
    let (_zone, files) = forked(&in_fork).await;
    put(&files, "/t/src/pay", "1\n2\n3\n4\nfive\n").await;
    let found = review(&files).await;
    assert_eq!(
        listed(&found),
        [
            "modified /t/a",
            "moved /t/lib",
            "added /t/lib/new",
            "modified /t/lib/pay"
        ]
    );
    let [a, lib, new, pay] = &found.entries[..] else {
        unreachable!()
    };
    assert_eq!((a.after.as_ref().unwrap().mode, &a.diff), (0o755, &None));
    assert_eq!(lib.carries, ["/t/lib/same"]);
    assert!(new.diff.as_ref().unwrap().ends_with("@@\n+new\n"));
    assert_eq!(pay.old_path.as_deref(), Some("/t/src/pay"));
    assert!(
        pay.diff
            .as_ref()
            .unwrap()
            .ends_with("@@\n-1\n+one\n 2\n 3\n 4\n")
    );
}

#[tokio::test]
async fn a_review_is_paged_and_names_what_it_does_not_show() {
    let (_zone, files) = forked(&[Write("b", "b\n")]).await;
    let (binary, options) = (b"\xff\0\x01".to_vec(), nexus_fs::WriteOptions::default());
    files.write("/f/a", binary.into(), options).await.unwrap();
    put(&files, "/f/c", &"x".repeat(DIFF_BYTES_MAX as usize + 1)).await;
    let mut request = ask!(ReviewMerge {
        fork: "/f".into(),
        diffs: true,
        limit: Some(2)
    });
    let first = files.review_merge(&request).await.unwrap();
    assert_eq!((first.total, first.entries.len()), (3, 2));
    assert!(
        first.entries[0]
            .not_shown
            .as_ref()
            .unwrap()
            .contains("binary")
    );
    request.cursor = first.next;
    let second = files.review_merge(&request).await.unwrap();
    assert!(
        second.entries[0]
            .not_shown
            .as_ref()
            .unwrap()
            .contains("16 MiB")
    );
    assert_eq!(second.next, None);
    put(&files, "/f/b", "later\n").await;
    assert_eq!(
        files.review_merge(&request).await.unwrap_err().kind(),
        Kind::Conflict
    );
}

#[tokio::test]
async fn a_merge_commits_what_was_reviewed_or_tells_what_has_changed() {
    let (_zone, files) = forked(&[Write("a", "one\n2\n3\n4\n5\n")]).await;
    let later = [
        ("/f/new", "unseen\n", "the fork has changed", "/t/new"),
        (
            "/t/a",
            "1\n2\n3\n4\nfive\n",
            "the target has changed",
            "/t/a",
        ),
    ];
    for (path, content, reason, changed) in later {
        let seen = review(&files).await;
        put(&files, path, content).await;
        let before = below(&files, "/t").await;
        let error = merge_as(&files, &seen).await.unwrap_err();
        assert!(error.message().contains(reason), "{error:?}");
        assert_eq!(error.fact("changed"), Some(changed));
        assert_eq!(below(&files, "/t").await, before);
    }
    let seen = review(&files).await;
    perform(
        &files,
        "/t",
        &[Write("b", "unrelated\n"), Rename("src", "lib")],
    )
    .await;
    let (one, other) = tokio::join!(merge_as(&files, &seen), merge_as(&files, &seen));
    assert_ne!(one.is_ok(), other.is_ok());
    assert!(
        one.and(other)
            .unwrap_err()
            .message()
            .contains("has been merged")
    );
    assert_eq!(text(&files, "/t/a").await, "one\n2\n3\n4\nfive\n");
}

#[tokio::test]
async fn a_chosen_entry_is_bound_to_its_own_digest() {
    let (_zone, files) = forked(&[Write("a", "a\n"), Write("b", "b\n")]).await;
    let seen = review(&files).await;
    put(&files, "/f/b", "unseen\n").await;
    let only = |index: usize| {
        ask!(Merge {
            fork: "/f".into(),
            only: Some(vec![as_reviewed(&seen.entries[index])])
        })
    };
    let error = files.merge_requested(&only(1)).await.unwrap_err();
    assert_eq!(error.fact("changed"), Some("/t/b"));
    assert!(files.merge_requested(&only(0)).await.unwrap().applied);
    assert_eq!(merge_only(&files, &[]).await.unwrap().revision, None);
    assert_eq!(listed(&review(&files).await), ["modified /t/b"]);
}

#[tokio::test]
async fn what_an_entry_needs_comes_with_it_or_is_named() {
    let in_fork = [
        Rename("src", "lib"),
        Write("lib/pay", "pay\n"),
        Write("new/deep/one", "1\n"),
        Write("new/two", "2\n"),
        Write("data.db", "main"),
        Write("data.db-wal", "log"),
        Write(".git/HEAD", "ref"),
        Write(".git/objects/o", "o"),
        Write(".git/refs/r", "r"),
    ];
    let (_zone, files) = forked(&in_fork).await;
    let refused = [
        ("/t/lib/pay", "/t/lib"),
        ("/t/data.db", "/t/data.db-wal"),
        ("/t/.git/HEAD", "/t/.git/refs/r"),
    ];
    for (path, needed) in refused {
        let error = merge_only(&files, &[path]).await.unwrap_err();
        assert!(error.fact("needs").unwrap().contains(needed), "{error:?}");
    }
    let report = merge_only(&files, &["/t/new/deep/one"]).await.unwrap();
    let paths = Vec::from_iter(report.changes.iter().map(|it| it.path.as_str()));
    assert_eq!(paths, ["/t/new", "/t/new/deep", "/t/new/deep/one"]);
    assert!(merge_only(&files, &["/t/.git"]).await.unwrap().applied);
}

#[tokio::test]
async fn a_merged_entry_counts_from_its_own_merge_until_that_is_undone() {
    let (_zone, files) = forked(&[Write("a", "a\n"), Write("b", "b\n"), Write("new", "1\n")]).await;
    put(&files, "/t/b", "a conflict that is not chosen\n").await;
    merge_only(&files, &["/t/a", "/t/new"]).await.unwrap();
    perform(&files, "/t", &[Remove("a"), Rename("new", "moved")]).await;
    put(&files, "/f/new", "2\n").await;
    let rest = ["unchanged /t/b", "modified /t/moved"];
    assert_eq!(listed(&review(&files).await), rest);
    let merged = merge_only(&files, &["/t/moved"]).await.unwrap();
    assert_eq!(listed(&review(&files).await), ["unchanged /t/b"]);
    let undo = UndoOptions::new(UndoWhat::Operation(merged.revision.unwrap()));
    files.undo(undo).await.unwrap();
    assert_eq!(listed(&review(&files).await), rest);
}

#[tokio::test]
async fn the_reviewer_of_a_private_fork_sees_and_merges_only_what_is_theirs() {
    let (_zone, system, user) = confined().await;
    fork(&system, "/", "/.run-p").await;
    put(&system, "/.run-p/team/a", "ours\n").await;
    put(&system, "/.run-p/secret", "secret\n").await;
    let request = ask!(ReviewMerge {
        fork: "/.run-p".into(),
        diffs: true
    });
    assert!(user.review_merge(&request).await.is_err());
    let (seen, _) = user.review_without_mounts(&request, true).await.unwrap();
    assert_eq!(
        (listed(&seen), seen.hidden),
        (vec!["added /team/a".to_owned()], 1)
    );
    assert!(!format!("{seen:?}").contains("secret"));
    let mut merge = ask!(Merge { fork: request.fork });
    assert_eq!(
        user.merge_without_mounts(&merge, true)
            .await
            .unwrap_err()
            .kind(),
        Kind::InvalidArgument
    );
    merge.reviewed = Some(seen.token.clone());
    assert_eq!(
        user.merge_without_mounts(&merge, true)
            .await
            .unwrap_err()
            .kind(),
        Kind::PermissionDenied
    );
    merge.only = Some(vec![as_reviewed(&seen.entries[0])]);
    assert!(user.merge_requested(&merge).await.is_err());
    assert!(
        user.merge_without_mounts(&merge, true)
            .await
            .unwrap()
            .applied
    );
    assert_eq!(text(&user, "/team/a").await, "ours\n");
    assert!(!system.exists("/secret", At::Latest).await.unwrap());
}

#[tokio::test]
async fn merged_work_names_its_author_and_its_merger_and_is_undone_by_either() {
    for undone in ["user:writer", "user:merger"] {
        let (zone, files) = forked(&[]).await;
        let [writer, merger] = ["writer", "merger"].map(|id| {
            zone.session(Context::new(Arc::new(Principal {
                kind: PrincipalKind::User,
                id: id.into(),
                ..Principal::system()
            })))
        });
        let before = below(&files, "/t").await;
        perform(
            &writer,
            "/f",
            &[Write("a", "a\n"), Remove("b"), Write("new", "new\n")],
        )
        .await;
        merge_only(&merger, &["/t/b"]).await.unwrap();
        merge_as(&merger, &review(&merger).await).await.unwrap();
        Remove("f").perform(&files, "").await;
        let save = files
            .list_saves(ask!(ListSaves {
                path: "/t/a".into()
            }))
            .await
            .unwrap()
            .remove(0);
        assert_eq!(
            (&*save.author, save.merged_by.as_deref()),
            ("user:writer", Some("user:merger"))
        );
        let query = LogQuery {
            actor: Some("user:writer".into()),
            operation: Some("merge".into()),
            ..LogQuery::default()
        };
        let records = files.log(query).await.unwrap().records;
        assert_eq!(
            Vec::from_iter(records.iter().map(|it| &*it.actor)),
            ["user:merger"; 2]
        );
        let what = UndoWhat::OfActor {
            actor: undone.into(),
            since: None,
            until: None,
        };
        files.undo(UndoOptions::new(what)).await.unwrap();
        assert_eq!(below(&files, "/t").await, before, "{undone}");
    }
}
