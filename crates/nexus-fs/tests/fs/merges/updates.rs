//! Tests updating a fork from its origin, and forking an earlier state.

use nexus_api::{ForkUpdate, ReviewMerge, UpdateFork, ask};
use nexus_fs::ForkOptions;
use nexus_kernel::Result;

use super::*;
use crate::support::text_at;

async fn update(files: &Session, path: &str, strategy: MergeStrategy) -> Result<ForkUpdate> {
    let fork = path.to_owned();
    files.update_fork(ask!(UpdateFork { fork, strategy })).await
}

async fn follow(files: &Session) -> ForkUpdate {
    update(files, "/f", MergeStrategy::Report).await.unwrap()
}

async fn now(files: &Session) -> At {
    At::Revision(files.revision().await.unwrap())
}

#[tokio::test]
async fn an_updated_fork_has_the_changes_of_both_sides() {
    for (theirs, ours, expected) in TAKEN {
        let (_zone, files) = fresh().await;
        diverged(&files, theirs, ours).await;
        let (origin, then) = (below(&files, "/t").await, now(&files).await);
        let earlier = tree(&files, At::Latest).await;
        for round in ["one", "two"] {
            put(&files, "/elsewhere", round).await;
            assert_eq!(follow(&files).await.conflicts, [], "{theirs:?} {ours:?}");
            let found = below(&files, "/f").await;
            for (path, content) in *expected {
                let found = found.get(*path).cloned().flatten();
                assert_eq!(found.as_deref(), *content, "{path}: {theirs:?} {ours:?}");
            }
        }
        assert_eq!(below(&files, "/t").await, origin);
        assert_eq!(tree(&files, then).await, earlier, "{theirs:?} {ours:?}");
        let updated = below(&files, "/f").await;
        assert!(merge(&files, MergeStrategy::Report).await.applied);
        assert_eq!(below(&files, "/t").await, updated, "{theirs:?} {ours:?}");
    }
}

#[tokio::test]
async fn a_conflict_outlives_updates_or_stops_them() {
    use MergeConflictKind::{Kind as OfKind, Renamed};
    for (theirs, ours, kind, path) in CONFLICTS {
        let (_zone, files) = fresh().await;
        diverged(&files, theirs, ours).await;
        for round in ["one", "two"] {
            put(&files, "/t/other", round).await;
            let before = below(&files, "/f").await;
            match update(&files, "/f", MergeStrategy::Report).await {
                Ok(report) => {
                    assert!(report.conflicts.iter().any(|it| it.kind == kind.as_str()));
                    assert_eq!(text(&files, "/f/other").await, round);
                }
                Err(error) => {
                    assert!(
                        [OfKind, Renamed].contains(kind),
                        "{theirs:?} {ours:?}: {error}"
                    );
                    assert_eq!(below(&files, "/f").await, before);
                }
            }
            let report = merge(&files, MergeStrategy::Report).await;
            let mut found = report.conflicts.iter();
            assert!(
                found.any(|it| it.kind == *kind && it.path == *path) && !report.applied,
                "{theirs:?} {ours:?}: {report:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_kept_conflict_is_resolved_from_the_common_ancestor() {
    for (strategy, start) in [
        (MergeStrategy::Ours, "origin\n"),
        (MergeStrategy::Theirs, "fork\n"),
        (MergeStrategy::Markers, "<<<<<<<"),
    ] {
        let (_zone, files) = fresh().await;
        let theirs = [Write("a", "fork\n2\n3\n")];
        diverged(&files, &theirs, &[Write("a", "origin\n2\n3\n")]).await;
        assert!(!follow(&files).await.conflicts[0].resolved);
        // An editor's save must not hide the conflict.
        put(&files, "/f/a.tmp", "fork\n2\n3\n4\n").await;
        Rename("a.tmp", "a").perform(&files, "/f").await;
        assert!(!merge(&files, MergeStrategy::Report).await.applied);
        assert!(update(&files, "/f", strategy).await.unwrap().conflicts[0].resolved);
        let resolved = text(&files, "/f/a").await;
        assert!(resolved.starts_with(start), "{resolved}");
        assert_eq!(merge(&files, MergeStrategy::Report).await.conflicts, []);
        assert_eq!(text(&files, "/t/a").await, resolved);
    }
}

#[tokio::test]
async fn an_update_keeps_the_inodes_and_the_review_of_the_forks_work() {
    let (_zone, files) = fresh().await;
    let theirs = [Write("a", "fork\n"), Write("n/new", "n\n"), Remove("raw")];
    diverged(&files, &theirs, &[Write("a", "origin\n")]).await;
    let linked = files.hard_link("/f/n/new", "/f/twin", Durability::Sync);
    linked.await.unwrap();
    let mut seen = Vec::new();
    for round in ["one", "two", "three"] {
        let fork = "/f".to_owned();
        let review = files.review_merge(&ask!(ReviewMerge { fork })).await;
        let mut facts = Vec::from_iter(review.unwrap().entries.into_iter().map(|it| it.digest));
        for path in ["/f/a", "/f/n/new", "/f/twin"] {
            facts.push(format!("{:?}", files.stat(path, At::Latest).await.unwrap()));
        }
        seen.push(facts);
        put(&files, "/t/d/x", round).await;
        assert!(follow(&files).await.revision.is_some());
    }
    assert_eq!([&seen[0], &seen[1]], [&seen[1], &seen[2]]);
    assert_eq!(follow(&files).await.revision, None);
}

type Files = BTreeMap<String, Option<String>>;

/// Applies what one side has changed since `base` to the other.
fn carry(base: &Files, from: &Files, to: &mut Files) {
    to.retain(|path, _| from.contains_key(path) || !base.contains_key(path));
    let changed = from.iter().filter(|it| base.get(it.0) != Some(it.1));
    to.extend(changed.map(|(path, text)| (path.clone(), text.clone())));
}

/// The oracle is three maps. A side changes only the files that the other has left as they were.
#[tokio::test]
async fn random_updates_and_merges_agree_with_maps_now_and_in_history() {
    for seed in 0..20 {
        let (mut random, stores) = (StdRng::seed_from_u64(seed), memory_stores());
        let zone = open(&stores).await;
        let files = zone.session(Context::system());
        Mkdir("t").perform(&files, "").await;
        fork(&files, "/t", "/f").await;
        let (mut base, mut sides, mut states) =
            (Files::new(), [Files::new(), Files::new()], vec![]);
        for step in 0..60_u32 {
            let (side, name) = (
                random.random_range(0..2_usize),
                random.random_range(0..5_u32).to_string(),
            );
            let (path, action) = (
                format!("/{}/{name}", ["t", "f"][side]),
                random.random_range(0..8_u32),
            );
            if action < 2 {
                let discard = action == 0 && side == 0;
                let request = ask!(UpdateFork {
                    fork: "/f".to_owned(),
                    discard
                });
                assert_eq!(files.update_fork(request).await.unwrap().conflicts, []);
                let mut next = sides[0].clone();
                if !discard {
                    carry(&base, &sides[1], &mut next);
                }
                (base, sides[1]) = (sides[0].clone(), next);
            } else if action == 2 {
                assert!(merge(&files, MergeStrategy::Report).await.applied, "{seed}");
                let [origin, forked] = &mut sides;
                carry(&base, forked, origin);
                base.clone_from(forked);
            } else if sides[1 - side].get(&name) != base.get(&name) {
                continue;
            } else if action == 3 && sides[side].remove(&name).is_some() {
                files.remove(&path, RemoveOptions::default()).await.unwrap();
            } else {
                put(&files, &path, &step.to_string()).await;
                sides[side].insert(name, Some(step.to_string()));
            }
            let found = [below(&files, "/t").await, below(&files, "/f").await];
            assert_eq!(found, sides, "seed {seed}, step {step}");
            states.push((now(&files).await, sides[1].clone()));
        }
        for (at, expected) in states {
            let all = tree(&files, at.clone()).await.into_iter();
            let found =
                all.filter_map(|(path, it)| Some((path.strip_prefix("/f/")?.to_owned(), it)));
            assert_eq!(Files::from_iter(found), expected, "seed {seed}, {at:?}");
        }
    }
}

#[tokio::test]
async fn a_fork_of_a_fork_follows_when_it_is_updated_itself() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[Write("mine", "f")], &[]).await;
    fork(&files, "/f", "/g").await;
    put(&files, "/g/own", "g").await;
    put(&files, "/t/d/x", "later").await;
    follow(&files).await;
    assert_eq!(text(&files, "/g/d/x").await, "x\n");
    update(&files, "/g", MergeStrategy::Report).await.unwrap();
    for (path, content) in [("/g/d/x", "later"), ("/g/mine", "f"), ("/g/own", "g")] {
        assert_eq!(text(&files, path).await, content);
    }
}

#[tokio::test]
async fn entries_that_cross_forks_are_refused_or_named() {
    let (_zone, files) = fresh().await;
    diverged(&files, &[], &[]).await;
    fork(&files, "/t/d", "/t/side").await;
    assert_eq!(follow(&files).await.left_out, ["/f/side"]);

    put(&files, "/outside", "moved").await;
    Rename("outside", "f/inside").perform(&files, "").await;
    let refused = update(&files, "/f", MergeStrategy::Report)
        .await
        .unwrap_err();
    assert_eq!(refused.fact("path"), Some("/f/inside"));
    let request = ask!(UpdateFork {
        fork: "/f".to_owned(),
        discard: true
    });
    files.update_fork(request).await.unwrap();
    assert!(!below(&files, "/f").await.contains_key("inside"));

    Rename("f/d", "left").perform(&files, "").await;
    let refused = update(&files, "/f", MergeStrategy::Report)
        .await
        .unwrap_err();
    assert_eq!(refused.kind(), Kind::Conflict);
}

#[tokio::test]
async fn a_fork_of_an_earlier_state_merges_only_its_own_changes() {
    let (_zone, files) = fresh().await;
    put(&files, "/t/a", "old").await;
    put(&files, "/t/gone", "gone").await;
    let then = now(&files).await;
    put(&files, "/t/a", "new").await;
    Remove("gone").perform(&files, "/t").await;
    let made = files.fork_at("/t", "/f", then, ForkOptions::default());
    let made = At::Revision(made.await.unwrap().revision);
    assert_eq!(text(&files, "/f/gone").await, "gone");
    put(&files, "/f/b", "own").await;
    assert_eq!(merge(&files, MergeStrategy::Report).await.changes.len(), 1);
    follow(&files).await;
    assert_eq!(below(&files, "/f").await, below(&files, "/t").await);
    assert_eq!(text(&files, "/f/a").await, "new");
    assert_eq!(text_at(&files, "/f/a", made).await, "old");
}
