//! Applies reviewed diffs to a plain map with diffy's patch function, and compares the result with what whole and
//! partial merges commit after random changes.

use std::collections::{BTreeMap, BTreeSet};

use nexus_api::{FileKind, Merge, MergeEntry, MergeReview, MergeStrategy, ReviewMerge, ask};
use nexus_fs::{MkdirOptions, MoveOptions, RemoveOptions, Replace, Session, WriteOptions, Zone};
use nexus_testkit::widened;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{Rng, SeedableRng};

use super::below;
use super::review::{as_reviewed, review};
use crate::forks::fork;
use crate::support::{fresh, put};

const SEEDS: u64 = 30;
const LINES: &str = "1\n2\n3\n4\n5\n6\n7\n8\n";

/// The text of each file, or `None` for a directory, by its path below the top.
type Tree = BTreeMap<String, Option<String>>;

/// Tries one change. An impossible one is left out.
async fn change(files: &Session, random: &mut StdRng, top: &str) -> Option<()> {
    let tree = below(files, top).await;
    let (name, content) = tree.iter().choose(random)?;
    let directories = tree
        .iter()
        .filter(|it| it.1.is_none())
        .map(|it| format!("{top}/{}", it.0));
    let directory = directories.chain([top.to_owned()]).choose(random)?;
    let other = format!("{directory}/{}", ["a", "b", "c", "d"].choose(random)?);
    let path = format!("{top}/{name}");
    let mut lines: Vec<String> = content
        .as_deref()
        .unwrap_or(LINES)
        .lines()
        .map(String::from)
        .collect();
    let line = random.random_range(0..lines.len());
    lines[line] = format!("{top} {}", random.random_range(0..1_000));
    let edited = lines.join("\n") + "\n";
    let replacing = MoveOptions {
        replace: Replace::Allow,
        ..MoveOptions::default()
    };
    let recursive = RemoveOptions {
        recursive: true,
        ..RemoveOptions::default()
    };
    match random.random_range(0..12) {
        0..=2 => {
            _ = files
                .write(&path, edited.into(), WriteOptions::default())
                .await
                .ok()?;
        }
        3 | 4 => {
            _ = files
                .write(&other, edited.into(), WriteOptions::default())
                .await
                .ok()?;
        }
        5 | 6 if content.is_some() => {
            let temporary = format!("{path}.tmp");
            put(files, &temporary, &edited).await;
            files.rename(&temporary, &path, replacing).await.unwrap();
        }
        5..=9 => _ = files.rename(&path, &other, replacing).await.ok()?,
        10 => _ = files.mkdir(&other, MkdirOptions::default()).await.ok()?,
        _ => _ = files.remove(&path, recursive).await.ok()?,
    }
    Some(())
}

async fn changes(files: &Session, random: &mut StdRng, top: &str, count: usize) {
    for _ in 0..count {
        change(files, random, top).await;
    }
}

async fn forked() -> (Zone, Session) {
    let (zone, files) = fresh().await;
    for path in ["a/a/a", "a/a/b", "a/b", "a/c", "b/a", "b/b", "c", "d"] {
        put(&files, &format!("/t/{path}"), LINES).await;
    }
    fork(&files, "/t", "/f").await;
    (zone, files)
}

async fn review_with(files: &Session, strategy: MergeStrategy) -> MergeReview {
    let request = ask!(ReviewMerge {
        fork: "/f".into(),
        strategy,
        diffs: true
    });
    let found = files.review_merge(&request).await.unwrap();
    assert_eq!(found.next, None);
    found
}

/// Picks some entries, and what they need.
fn some<'r>(review: &'r MergeReview, random: &mut StdRng) -> Vec<&'r MergeEntry> {
    let picked = review.entries.iter().filter(|_| random.random_bool(0.3));
    let (mut work, mut paths) = (Vec::from_iter(picked.map(|it| &it.path)), BTreeSet::new());
    while let Some(path) = work.pop() {
        if paths.insert(path) {
            let named = review.entries.iter().filter(|it| it.path == *path);
            work.extend(named.flat_map(|it| &it.needs));
        }
    }
    Vec::from_iter(review.entries.iter().filter(|it| paths.contains(&it.path)))
}

/// The oracle, which knows only what the entries say.
fn patched(tree: &Tree, entries: &[&MergeEntry]) -> Tree {
    let relative = |path: &String| path["/t/".len()..].to_owned();
    let (mut result, mut new_paths) = (Tree::new(), BTreeMap::new());
    for entry in entries {
        let (old, new) = (
            relative(entry.old_path.as_ref().unwrap_or(&entry.path)),
            relative(&entry.path),
        );
        let mut text = String::new();
        if entry.before.is_some() {
            text = tree[&old].clone().unwrap_or_default();
            new_paths.insert(old, entry.after.as_ref().map(|_| new.clone()));
        }
        assert_eq!(entry.not_shown, None);
        if let Some(diff) = &entry.diff {
            text = diffy::apply(&text, &diffy::Patch::from_str(diff).unwrap()).unwrap();
        }
        match &entry.after {
            Some(after) => _ = result.insert(new, (after.kind == FileKind::File).then_some(text)),
            None => assert_eq!(text, "", "a removal shows every line"),
        }
    }
    for (path, content) in tree.iter().filter(|it| !new_paths.contains_key(it.0)) {
        let mut ends = path.rmatch_indices('/').map(|(end, _)| end);
        let moved = ends.find_map(|end| Some((new_paths.get(&path[..end])?, &path[end..])));
        let path = moved.map_or_else(
            || path.clone(),
            |(to, rest)| {
                format!(
                    "{}{rest}",
                    to.as_ref().expect("a removed directory is empty")
                )
            },
        );
        assert_eq!(result.insert(path, content.clone()), None);
    }
    result
}

/// Merges some entries or all, checks the target against the oracle, and returns whether anything was merged.
async fn merged(
    files: &Session,
    review: &MergeReview,
    some: Option<&[&MergeEntry]>,
    strategy: MergeStrategy,
    seed: u64,
) -> bool {
    let (before, all) = (below(files, "/t").await, Vec::from_iter(&review.entries));
    let entries = some.unwrap_or(&all[..]);
    let request = ask!(Merge {
        fork: "/f".into(),
        strategy,
        reviewed: some.is_none().then(|| review.token.clone()),
        only: some.map(|some| some.iter().map(|it| as_reviewed(it)).collect()),
    });
    let is_applied = match files.merge_requested(&request).await {
        Err(error) if some.is_some() && error.fact("needs").is_some() => false,
        report => {
            let is_decided = entries
                .iter()
                .flat_map(|it| &it.conflicts)
                .all(|it| it.resolved);
            assert_eq!(report.unwrap().applied, is_decided, "seed {seed}");
            is_decided
        }
    };
    let expected = if is_applied {
        patched(&before, entries)
    } else {
        before
    };
    assert_eq!(
        below(files, "/t").await,
        expected,
        "seed {seed}: {entries:#?}"
    );
    is_applied && !entries.is_empty()
}

#[tokio::test]
async fn the_reviewed_diff_applied_to_the_target_is_what_a_merge_commits() {
    let (mut whole, mut partial) = (0, 0);
    for seed in 0..widened(SEEDS) {
        let (mut random, (_zone, files)) = (StdRng::seed_from_u64(seed), forked().await);
        for _ in 0..4 {
            changes(&files, &mut random, "/f", 6).await;
            changes(&files, &mut random, "/t", 3).await;
            let strategy = *MergeStrategy::ALL.choose(&mut random).unwrap();
            let review = review_with(&files, strategy).await;
            if random.random_bool(0.5) {
                whole += u64::from(merged(&files, &review, None, strategy, seed).await);
            } else {
                let some = some(&review, &mut random);
                partial += u64::from(merged(&files, &review, Some(&some), strategy, seed).await);
            }
        }
    }
    assert!(whole.min(partial) > widened(SEEDS) / 3, "{whole} {partial}");
}

/// A directory that replaces another one between two partial merges can cause a conflict of names.
#[tokio::test]
async fn partial_merges_and_the_rest_make_the_target_equal_to_the_fork() {
    let (strategy, mut conflicts) = (MergeStrategy::Report, 0);
    for seed in 0..widened(SEEDS) {
        let (mut random, (_zone, files)) = (StdRng::seed_from_u64(seed), forked().await);
        for _ in 0..3 {
            changes(&files, &mut random, "/f", 5).await;
            let all = review_with(&files, strategy).await;
            let some = some(&all, &mut random);
            if merged(&files, &all, Some(&some), strategy, seed).await && all.unresolved == 0 {
                let rest = review(&files).await.entries;
                assert!(
                    rest.len() + some.len() <= all.entries.len(),
                    "seed {seed}: {rest:#?}"
                );
            }
        }
        let rest = review_with(&files, strategy).await;
        merged(&files, &rest, None, strategy, seed).await;
        match rest.unresolved {
            0 => assert_eq!(
                below(&files, "/t").await,
                below(&files, "/f").await,
                "seed {seed}"
            ),
            _ => conflicts += 1,
        }
    }
    assert!(conflicts <= widened(SEEDS) / 10, "{conflicts}");
}
