//! Tests blame against `git blame`, a session's own diff, and the diffs in the preview of an undo.

use std::io::Write;
use std::process::{Command, Stdio};

use nexus_api::{Blame, DiffSession, FileBlame, FileDiff, ReviewSession, Undo, ask};
use nexus_fs::{Session, WriteOptions};
use nexus_kernel::Kind;

use super::common::{World, keep_nothing, refused, remove, rename};
use crate::forks::fork;
use crate::support::{put, text};

pub(super) const WAYS: usize = 5;

/// Saves a file in one of the ways that editors do.
pub(super) async fn save(files: &Session, way: usize, path: &str, content: &str) {
    let files = &files.acting_for(None, Some("editor".into()));
    let other = format!("{path}~");
    match way % WAYS {
        0 => {}
        1 => put(files, path, "").await,
        2 => _ = remove(files, path).await,
        3 => _ = rename(files, path, &other).await,
        _ => {
            put(files, &other, content).await;
            rename(files, &other, path).await;
            return;
        }
    }
    put(files, path, content).await;
    if way % WAYS == 3 {
        remove(files, &other).await;
    }
}

pub(super) async fn blame(files: &Session, path: &str, limit: Option<u32>) -> FileBlame {
    let path = path.to_owned();
    files.blame(ask!(Blame { path, limit })).await.unwrap()
}

/// Returns the session of each line, followed by `^` and the cause if history was cut.
pub(super) fn sessions(blame: &FileBlame) -> Vec<String> {
    let described = blame.lines().map(|(_, origin, _)| {
        let origin = &blame.origins[origin];
        let cut = origin.cut.as_ref().map(|it| format!("^{}", it.cause));
        origin.session.clone().unwrap_or_default() + &cut.unwrap_or_default()
    });
    described.collect()
}

/// The history of one file, as input for `git fast-import`.
#[derive(Default)]
struct Git {
    stream: String,
    commits: usize,
}

impl Git {
    fn commit(&mut self, author: &str, parents: &[usize], content: &str) -> usize {
        self.commits += 1;
        let mark = self.commits;
        self.stream += &format!(
            "commit refs/heads/c{mark}\nmark :{mark}\ncommitter {author} <a@b> {mark} +0000\ndata 0\n"
        );
        for (word, parent) in ["from", "merge"].iter().zip(parents) {
            self.stream += &format!("{word} :{parent}\n");
        }
        self.stream += &format!("M 100644 inline f\ndata {}\n{content}\n", content.len());
        mark
    }

    /// Returns the author of each line of a commit.
    fn blame(&self, commit: usize) -> Vec<String> {
        let folder = tempfile::tempdir().unwrap();
        let run = |arguments: &[&str], input: &str| {
            let mut git = Command::new("git");
            git.current_dir(folder.path()).args(arguments);
            git.env("GIT_CONFIG_GLOBAL", "/dev/null");
            git.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut git = git.spawn().unwrap();
            let stdin = git.stdin.as_mut().unwrap();
            stdin.write_all(input.as_bytes()).unwrap();
            let output = git.wait_with_output().unwrap();
            assert!(output.status.success(), "git {arguments:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        run(&["init", "-q"], "");
        run(&["fast-import", "--quiet"], &self.stream);
        let commit = format!("c{commit}");
        let lines = run(&["blame", "--line-porcelain", &commit, "--", "f"], "");
        let authors = lines.lines().filter_map(|it| it.strip_prefix("author "));
        authors.map(str::to_owned).collect()
    }
}

/// Inserts, replaces or deletes a line in one half of a text. No two lines are equal.
fn edited(content: &str, step: usize, half: usize) -> String {
    let mut lines = Vec::from_iter(content.split_inclusive('\n').map(str::to_owned));
    let offset = step * 7 % 12;
    let at = [offset, lines.len() - 1 - offset][half];
    let new = (step % 4 != 3).then(|| format!("step {step}\n"));
    lines.splice(at..at + step % 2, new);
    lines.concat()
}

#[tokio::test]
async fn blame_agrees_with_git_across_saves_renames_and_merges() {
    let (world, mut git) = (World::new().await, Git::default());
    let files = &world.others;
    let start = String::from_iter((0..40).map(|number| format!("line {number}\n")));
    put(&world.run("first"), "/d/f0", &start).await;
    let mut head = git.commit("first", &[], &start);
    let mut past = Vec::new();
    for round in 0..3 {
        let (top, mut heads) = (format!("/fork{round}"), [head; 2]);
        let paths = [format!("/d/f{round}"), format!("{top}/f{round}")];
        fork(files, "/d", &top).await;
        for step in 12 * round..12 * (round + 1) {
            let (side, name) = (step / 3 % 2, format!("s{step}"));
            let content = edited(&text(files, &paths[side]).await, step, side);
            save(&world.run(&name), step, &paths[side], &content).await;
            heads[side] = git.commit(&name, &[heads[side]], &content);
        }
        let merged = world.run("merger").merge(&top, Default::default()).await;
        assert!(merged.unwrap().applied);
        head = git.commit("merger", &heads, &text(files, &paths[0]).await);
        past.push((paths[0].clone(), files.revision().await.unwrap(), head));
        remove(files, &top).await;
        rename(files, &paths[0], &format!("/d/f{}", round + 1)).await;
    }
    world.cleared().await;
    let now = blame(files, "/d/f3", None).await;
    assert_eq!(sessions(&now), git.blame(head));
    let whole = String::from_iter(now.lines().map(|line| line.0));
    assert_eq!(whole, text(files, "/d/f3").await);
    for origin in &now.origins {
        let merger = origin.merge.as_ref().and_then(|it| it.session.as_deref());
        let is_from_fork = origin.path.as_ref().unwrap().starts_with("/fork");
        assert_eq!(merger, is_from_fork.then_some("merger"), "{origin:?}");
    }
    let (path, revision, commit) = past.swap_remove(1);
    let at = nexus_api::At::revision(revision);
    let then = files.blame(ask!(Blame { path, at })).await.unwrap();
    assert_eq!(sessions(&then), git.blame(commit));
}

#[tokio::test]
async fn blame_follows_a_file_that_was_renamed_over_another() {
    let world = World::new().await;
    put(&world.run("old"), "/final", "both\nold\n").await;
    put(&world.run("ann"), "/draft", "both\nann\n").await;
    put(&world.run("bob"), "/draft", "both\nann\nbob\n").await;
    rename(&world.others, "/draft", "/final").await;
    let found = blame(&world.others, "/final", None).await;
    assert_eq!(sessions(&found), ["old", "ann", "bob"]);
}

#[tokio::test]
async fn blame_says_where_history_was_cut() {
    let world = World::new().await;
    let files = &world.others;
    let binary = b"\0\x01\x02\xff\0\0\x03".to_vec().into();
    let written = files.write("/f", binary, WriteOptions::default());
    written.await.unwrap();
    let path = "/f".to_owned();
    refused(files.blame(ask!(Blame { path })).await, Kind::WrongType);
    for (name, content) in [("a", "a\n"), ("b", "a\nb\n"), ("c", "a\nb\nc\n")] {
        put(&world.run(name), "/f", content).await;
    }
    let all = blame(files, "/f", None).await;
    assert_eq!(sessions(&all), ["a^not_text", "b", "c"]);
    let few = blame(files, "/f", Some(1)).await;
    assert_eq!(sessions(&few), ["b^limit", "b^limit", "c"]);
    keep_nothing(files, "/**").await;
    let left = sessions(&blame(files, "/f", None).await);
    assert_eq!(left.len(), 3);
    assert!(left.iter().all(|it| it.ends_with("^collected")), "{left:?}");
}

/// Returns the lines that a diff removes and adds.
pub(super) fn changes(diff: &FileDiff) -> Vec<String> {
    let lines = diff.text.lines().skip(2);
    let changed = lines.filter(|it| it.starts_with(['+', '-']));
    changed.map(str::to_owned).collect()
}

/// Returns the changed lines in each of our diffs of the one file that we changed.
async fn our_changes(files: &Session) -> Vec<Vec<String>> {
    let session = Some("ours".to_owned());
    let review = files.review_session(ask!(ReviewSession {
        session: session.clone()
    }));
    let mut listed = review.await.unwrap().files;
    assert_eq!(listed.len(), 1, "{listed:?}");
    let file = listed.remove(0);
    let own = files.diff_session(ask!(DiffSession {
        session,
        path: file.path,
        old_path: file.old_path,
        kind: Some(file.kind),
        before: file.before.0,
        after: file.after.0,
    }));
    let own = own.await.unwrap();
    assert_eq!(own.incomplete, None);
    own.diffs.iter().map(changes).collect()
}

#[tokio::test]
async fn the_diff_of_a_session_has_no_line_of_others_however_both_save() {
    for ways in 0..WAYS * WAYS {
        let world = World::new().await;
        let mut content = "before\n".to_owned();
        put(&world.others, "/f", &content).await;
        for line in ["ours 1", "ours 2", "between", "ours 3", "after"] {
            content += &format!("{line}\n");
            match line.starts_with("ours") {
                true => save(&world.ours, ways, "/f", &content).await,
                false => save(&world.others, ways / WAYS, "/f", &content).await,
            }
        }
        let expected = [vec!["+ours 1", "+ours 2"], vec!["+ours 3"]];
        assert_eq!(our_changes(&world.others).await, expected, "{ways}");
    }
}

#[tokio::test]
async fn the_diff_of_a_session_shows_what_it_removed_with_a_file() {
    let world = World::new().await;
    put(&world.others, "/f", "old\n").await;
    put(&world.ours, "/f", "old\nours\n").await;
    put(&world.others, "/f", "theirs\n").await;
    remove(&world.ours, "/f").await;
    assert_eq!(our_changes(&world.others).await, [["+ours"], ["-theirs"]]);
}

#[tokio::test]
async fn the_preview_of_an_undo_shows_the_text_that_the_undo_leaves() {
    for way in 0..WAYS {
        let world = World::new().await;
        let files = &world.others;
        for path in ["/gone", "/moved", "/own", "/shared"] {
            put(&world.run("before"), path, "one\ntwo\n").await;
        }
        remove(&world.ours, "/gone").await;
        rename(&world.ours, "/moved", "/elsewhere").await;
        put(&world.ours, "/new", "new\n").await;
        save(&world.ours, way, "/own", "ONE\ntwo\n").await;
        save(&world.ours, way, "/shared", "ONE\ntwo\n").await;
        save(files, way, "/shared", "ONE\ntwo\ntheirs\n").await;
        let preview = ask!(Undo {
            session: Some("ours".into()),
            dry_run: true,
            diff: true,
        });
        let diffs = files.undo_request(&preview).await.unwrap().diffs;
        let shown = diffs.iter().map(|it| {
            let lines = changes(it.diff.as_ref().unwrap());
            format!("{} {}", it.path, lines.join(" "))
        });
        let expected = [
            "/gone +one +two",
            "/new -new",
            "/own -ONE +one",
            "/shared -ONE +one",
        ];
        assert_eq!(Vec::from_iter(shown), expected, "{way}");
        world.undo().await;
        assert_eq!(text(files, "/shared").await, "one\ntwo\ntheirs\n");
    }
}
