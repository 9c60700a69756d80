//! Two agents make random changes to the same files and directories, and then one agent's changes
//! are undone. Every line of text is unique and names its author.

use std::collections::BTreeSet;

use nexus_fs::{At, ChangeKind, FileKind, ListOptions, LogQuery, OnConflict, Session, UndoOptions};
use nexus_kernel::{Kind, Revision};
use nexus_testkit::widened;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::common::{Entry, World, everything, label, of, operation, remove, rename};
use crate::support::{put, text};

/// The number of seeds. Each seed generates a different scenario, and a failure prints its seed.
const STORIES: u64 = 120;
const OPS: usize = 40;
const FOLDERS: [&str; 4] = ["", "/a", "/b", "/a/c"];

struct Story {
    seed: u64,
    world: World,
    random: StdRng,
    written: usize,
}

impl Story {
    async fn begin(seed: u64) -> Self {
        let mut story = Self {
            seed,
            world: World::new().await,
            random: StdRng::seed_from_u64(seed),
            written: 0,
        };
        // The initial lines belong to neither agent.
        for file in ["/old", "/a/old"] {
            let lines: Vec<String> = (0..6).map(|_| story.line("old")).collect();
            put(&story.world.run("before"), file, &text_of(&lines)).await;
        }
        story
    }

    fn line(&mut self, who: &str) -> String {
        self.written += 1;
        format!("{who} {}", self.written)
    }

    fn agent(&self, who: &str) -> Session {
        match who {
            "ours" => self.world.ours.clone(),
            _ => self.world.others.clone(),
        }
    }

    /// Changes lines of a file, and writes it as an editor does, or puts a new one in its place.
    async fn edit(&mut self, who: &str, path: &str, may_replace: bool) {
        let files = self.agent(who);
        let mut lines = lines_at(&files, path).await;
        for _ in 0..self.random.random_range(1..4) {
            let at = self.random.random_range(0..=lines.len());
            let new = self.line(who);
            match self.random.random_range(0..4) {
                0 if at < lines.len() => drop(lines.remove(at)),
                1 if at < lines.len() && may_replace => lines[at] = new,
                _ => lines.insert(at, new),
            }
        }
        if self.random.random_ratio(1, 4) {
            let new = format!("{path}.new");
            put(&files, &new, &text_of(&lines)).await;
            rename(&files, &new, path).await;
        } else {
            put(&files, path, &text_of(&lines)).await;
        }
    }

    async fn work(&mut self, who: &str) {
        let files = self.agent(who);
        let all = ListOptions {
            recursive: true,
            limit: 10_000,
            ..ListOptions::default()
        };
        let there = files.list("/", all).await.unwrap().entries;
        let chosen = there.choose(&mut self.random);
        let folder = *FOLDERS.choose(&mut self.random).unwrap();
        let name = self.random.random_range(0..4);
        let path = format!("{folder}/{name}");
        let is_free = !there.iter().any(|entry| entry.path == path);
        match (self.random.random_range(0..20), chosen) {
            (0..10, Some(entry)) if entry.kind == FileKind::File => {
                self.edit(who, &entry.path, true).await;
            }
            (10, Some(entry)) => drop(remove(&files, &entry.path).await),
            (11 | 12, Some(entry)) if is_free && !path.starts_with(&entry.path) => {
                let moved = files.rename(&entry.path, &path, nexus_fs::MoveOptions::default());
                // Its folder may have been removed.
                _ = moved.await;
            }
            (13 | 14, Some(entry)) => drop(label(&files, &entry.path, who, Some("1")).await),
            _ if is_free => {
                let lines = [self.line(who), self.line(who)];
                put(&files, &path, &text_of(&lines)).await;
            }
            _ => {}
        }
    }

    /// A file and those whose place it took: their labels came to it, and go back with them.
    async fn line_of(&self, ino: u64) -> BTreeSet<u64> {
        let files = &self.world.others;
        let mut line = BTreeSet::from([ino]);
        for record in files
            .log(LogQuery::default())
            .await
            .unwrap()
            .records
            .iter()
            .rev()
        {
            let before = At::Revision(Revision(record.revision.0 - 1));
            for change in &record.changes {
                if change.kind == ChangeKind::FileRename
                    && line.contains(&change.ino.0)
                    && let Ok(replaced) = files.stat(&change.path, before.clone()).await
                {
                    line.insert(replaced.ino.0);
                }
            }
        }
        line
    }

    /// What happened, to find out why.
    async fn told(&self, before: &[Entry], after: &[Entry]) -> String {
        let log = self.world.others.log(LogQuery::default()).await.unwrap();
        let lines = log.records.into_iter().map(|record| {
            let who = record.session.clone().unwrap_or_default();
            let changes = record.changes.into_iter();
            let changes = changes.map(|change| {
                let (kind, old) = (change.kind.as_str(), change.old_path.unwrap_or_default());
                format!(" {kind} {old} {} {}", change.path, change.ino)
            });
            format!(
                "{} {who}:{}\n",
                record.revision,
                changes.collect::<String>()
            )
        });
        let tree = |tree: &[Entry]| -> String {
            let lines = tree.iter().map(|entry| {
                format!(
                    "{} {}: {}\n",
                    entry.path,
                    entry.ino,
                    lines_of(entry).join(", ")
                )
            });
            lines.collect()
        };
        let log = lines.collect::<String>();
        format!(
            "seed {}\n{log}before\n{}after\n{}",
            self.seed,
            tree(before),
            tree(after)
        )
    }

    /// Undoes by force all that we did; answers which files still have something of ours in a
    /// conflict. None if there was nothing to undo.
    async fn undo(&self) -> Option<BTreeSet<String>> {
        let force = UndoOptions {
            on_conflict: OnConflict::Force,
            ..of("ours")
        };
        let before = everything(&self.world.others).await;
        let report = match self.world.others.undo(force).await {
            Err(error) if error.kind() == Kind::NotFound => return None,
            undone => undone.unwrap_or_else(|error| panic!("seed {}: {error}", self.seed)),
        };
        self.world.assert_sound().await;
        if let Some(by) = report.revisions.first() {
            let after = everything(&self.world.others).await;
            let redone = self.world.others.undo(operation(*by)).await;
            let redone = redone.unwrap_or_else(|error| panic!("seed {}: {error}", self.seed));
            assert_eq!(
                everything(&self.world.others).await,
                before,
                "seed {}",
                self.seed
            );
            let again = self.world.others.undo(operation(redone.revisions[0])).await;
            again.unwrap();
            assert_eq!(
                everything(&self.world.others).await,
                after,
                "seed {}",
                self.seed
            );
        }
        let told = report.conflicts.into_iter().map(|told| told.path);
        Some(told.chain(report.kept).collect())
    }
}

fn text_of(lines: &[String]) -> String {
    lines.iter().map(|line| format!("{line}\n")).collect()
}

async fn lines_at(files: &Session, path: &str) -> Vec<String> {
    text(files, path).await.lines().map(str::to_owned).collect()
}

fn lines_of(file: &Entry) -> Vec<String> {
    let content = file.content.clone().unwrap_or_default();
    let text = String::from_utf8(content.into()).unwrap();
    text.lines().map(str::to_owned).collect()
}

/// The lines that somebody wrote, wherever they are.
fn written_by(who: &str, tree: &[Entry]) -> BTreeSet<String> {
    let lines = tree.iter().flat_map(lines_of);
    lines.filter(|line| line.starts_with(who)).collect()
}

/// After an undo of what one agent did, every line, file, folder and label that only others made is
/// still there; and what that agent made is gone, but where others have worked on it, which is told.
#[tokio::test]
async fn an_undo_takes_what_one_made_and_leaves_what_others_made() {
    let (mut kept, mut gone) = (0, 0);
    for seed in 0..STORIES {
        let mut story = Story::begin(seed).await;
        for _ in 0..OPS {
            let who = if story.random.random() {
                "ours"
            } else {
                "others"
            };
            story.work(who).await;
        }
        let before = everything(&story.world.others).await;
        let Some(told) = story.undo().await else {
            continue;
        };
        let after = everything(&story.world.others).await;
        let theirs = written_by("others", &before);
        let left = written_by("others", &after);
        let lost: Vec<&String> = theirs.difference(&left).collect();
        assert!(
            lost.is_empty(),
            "{lost:?} are lost, {}",
            story.told(&before, &after).await
        );
        let is_labelled = |entry: &&Entry| entry.metadata.iter().any(|(key, _)| key == "others");
        for entry in before.iter().filter(is_labelled) {
            let line = story.line_of(entry.ino).await;
            let mut left = after.iter().filter(is_labelled);
            assert!(
                left.any(|entry| line.contains(&entry.ino)),
                "the label of {} is lost, {}",
                entry.path,
                story.told(&before, &after).await
            );
        }
        for entry in &after {
            let ours = lines_of(entry)
                .into_iter()
                .find(|line| line.starts_with("ours"));
            let was = before.iter().find(|was| was.ino == entry.ino);
            let path = was.map_or(&entry.path, |was| &was.path);
            assert!(
                ours.is_none() || told.contains(path),
                "{ours:?} is still in {}, and not told: {told:?}, {}",
                entry.path,
                story.told(&before, &after).await
            );
        }
        kept += left.len();
        gone += written_by("ours", &before).len() - written_by("ours", &after).len();
    }
    assert!(kept > 1_000 && gone > 1_000, "{kept} {gone}");
}

/// Where each only adds and removes lines, there is no conflict, and the text is what it were without
/// the one.
#[tokio::test]
async fn what_two_only_add_to_a_text_is_told_apart() {
    for seed in 0..widened(STORIES / 4) {
        let mut story = Story::begin(seed).await;
        for _ in 0..OPS / 2 {
            let who = if story.random.random() {
                "ours"
            } else {
                "others"
            };
            let files = story.agent(who);
            let mut lines = lines_at(&files, "/old").await;
            let at = story.random.random_range(0..=lines.len());
            let line = story.line(who);
            lines.insert(at, line);
            put(&files, "/old", &text_of(&lines)).await;
        }
        let before = text(&story.world.others, "/old").await;
        let report = story.world.others.undo(of("ours")).await.unwrap();
        assert_eq!(report.conflicts, [], "seed {seed}");
        let expected = before.lines().filter(|line| !line.starts_with("ours"));
        let expected: String = expected.map(|line| format!("{line}\n")).collect();
        let after = text(&story.world.others, "/old").await;
        assert_eq!(after, expected, "seed {seed}");
    }
}
