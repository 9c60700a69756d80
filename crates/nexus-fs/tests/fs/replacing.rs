//! Tests files that replace other files by a rename, which is how most programs save.

use bytes::Bytes;
use nexus_fs::{
    At, BatchStep, ForkOptions, Ino, MoveOptions, OpenMode, Replace, Session, UndoOptions,
    UndoWhat, VersionAt,
};
use nexus_kernel::{Durability, Kind};

use crate::support::{fresh, put, text};

/// Writes a new file and renames it over the old one.
async fn save(files: &Session, path: &str, content: &str) {
    let temporary = format!("{path}.tmp");
    put(files, &temporary, "").await;
    put(files, &temporary, content).await;
    replace(files, &temporary, path).await;
}

async fn replace(files: &Session, from: &str, to: &str) {
    let options = MoveOptions::default();
    files.rename(from, to, options).await.unwrap();
}

/// Returns the number and content of every version, newest first.
async fn history(files: &Session, path: &str) -> Vec<(u64, String)> {
    let mut all = Vec::new();
    for version in files.versions(path, 1_000, None).await.unwrap() {
        let read = files.read_version(path, version.version).await.unwrap();
        assert_eq!(read.stat.etag, Some(version.etag), "{path}: {version:?}");
        let text = String::from_utf8(read.bytes.into()).unwrap();
        all.push((version.version, text));
    }
    all
}

fn told(versions: &[(u64, &str)]) -> Vec<(u64, String)> {
    let versions = versions.iter();
    versions.map(|(n, text)| (*n, (*text).to_owned())).collect()
}

/// A file that replaces another by a rename is that path's next version.
#[tokio::test]
async fn a_file_renamed_over_another_is_its_next_version() {
    let (_zone, files) = fresh().await;
    put(&files, "/a", "one\n").await;
    put(&files, "/a", "two\n").await;
    save(&files, "/a", "three\n").await;
    put(&files, "/a", "four\n").await;
    let all = [(4, "four\n"), (3, "three\n"), (2, "two\n"), (1, "one\n")];
    assert_eq!(history(&files, "/a").await, told(&all));
    let versions = files.versions("/a", 10, None).await.unwrap();
    let current: Vec<bool> = versions.iter().map(|version| version.current).collect();
    assert_eq!(current, [true, false, false, false]);
    let ino = files.stat("/a", At::Latest).await.unwrap().ino;
    assert_eq!(files.versions_of(ino, 10).await.unwrap(), versions);
    let diff = files.diff("/a", VersionAt::Version(1), VersionAt::Version(3));
    let diff = diff.await.unwrap();
    assert!(diff.contains("-one") && diff.contains("+three"), "{diff}");
    let back = files.rollback("/a", 1, Durability::Sync).await.unwrap();
    assert_eq!(back.into_stat().version, 5);
    assert_eq!(text(&files, "/a").await, "one\n");
    let none = files.read_version("/a", 9).await.unwrap_err();
    assert_eq!(none.kind(), Kind::NotFound);
}

/// What a temporary file was before it took a place is no version of that, however often it was
/// written.
#[tokio::test]
async fn what_a_file_was_before_it_replaced_another_is_no_version_of_that() {
    let (_zone, files) = fresh().await;
    put(&files, "/a", "old").await;
    for content in ["1", "2", "3", "4", "new"] {
        put(&files, "/b", content).await;
    }
    replace(&files, "/b", "/a").await;
    assert_eq!(history(&files, "/a").await, told(&[(5, "new"), (1, "old")]));
    for hidden in 2..5 {
        let error = files.read_version("/a", hidden).await.unwrap_err();
        assert_eq!(error.kind(), Kind::NotFound);
    }
}

/// A file that was saved by rename hundreds of times has all its versions, through all its names.
#[tokio::test]
async fn a_file_that_is_saved_by_rename_hundreds_of_times_keeps_all_versions() {
    const SAVES: u64 = 300;
    let (_zone, files) = fresh().await;
    put(&files, "/a", "1").await;
    for number in 2..=SAVES {
        save(&files, "/a", &number.to_string()).await;
        if number % 100 == 0 {
            // A change of the name only is none of the content.
            replace(&files, "/a", "/elsewhere").await;
            replace(&files, "/elsewhere", "/a").await;
        }
    }
    let all: Vec<(u64, String)> = (1..=SAVES).rev().map(|n| (n, n.to_string())).collect();
    assert_eq!(history(&files, "/a").await, all);
    let mut paged = Vec::new();
    while paged.last() != Some(&1) {
        let before = paged.last().copied();
        let page = files.versions("/a", 64, before).await.unwrap();
        paged.extend(page.into_iter().map(|version| version.version));
    }
    assert_eq!(paged, (1..=SAVES).rev().collect::<Vec<_>>());
}

/// Custom metadata and tags stay at a path when a file that has none replaces the one there.
#[tokio::test]
async fn metadata_stays_at_a_path_that_is_replaced() {
    let (_zone, files) = fresh().await;
    let say = async |path: &str, value: &'static str| {
        let set = vec![("color".to_owned(), Some(Bytes::from(value)))];
        let set = files.set_metadata(path, set, Durability::Sync);
        set.await.unwrap();
    };
    let color = async |path: &str| {
        let all = files.metadata(path, At::Latest).await.unwrap();
        all.into_iter().find(|(key, _)| key == "color")
    };
    let (red, blue) = (Bytes::from("red"), Bytes::from("blue"));
    put(&files, "/a", "1").await;
    say("/a", "red").await;
    let tag = ["todo".to_owned()];
    let tagged = files.set_tags("/a", &tag, &[], Durability::Sync);
    tagged.await.unwrap();
    save(&files, "/a", "2").await;
    assert_eq!(color("/a").await, Some(("color".into(), red.clone())));
    assert_eq!(files.tags("/a", At::Latest).await.unwrap(), tag);
    put(&files, "/b", "3").await;
    say("/b", "blue").await;
    replace(&files, "/b", "/a").await;
    assert_eq!(color("/a").await, Some(("color".into(), blue)));
    assert!(files.tags("/a", At::Latest).await.unwrap().is_empty());
}

/// A file that takes the place of another while it is still open brings what has been written to it.
#[tokio::test]
async fn an_open_file_replaces_another_with_what_was_written_to_it() {
    let (_zone, files) = fresh().await;
    put(&files, "/a", "old").await;
    put(&files, "/b", "").await;
    let ino = files.stat("/b", At::Latest).await.unwrap().ino;
    let handle = files.open_handle(ino, OpenMode::ReadWrite).await.unwrap();
    handle.write(0, Bytes::from("new")).await.unwrap();
    let (from, to) = ((Ino::ROOT, "b"), (Ino::ROOT, "a"));
    let renamed = files.rename_at(from, to, Replace::Allow, Durability::Relaxed);
    renamed.await.unwrap();
    assert_eq!(history(&files, "/a").await, told(&[(2, "new"), (1, "old")]));
    handle.write(3, Bytes::from("er")).await.unwrap();
    handle.close().await.unwrap();
    assert_eq!(text(&files, "/a").await, "newer");
}

/// What is written to a file that was replaced while it was open is no version of the one in its place.
#[tokio::test]
async fn a_file_that_is_replaced_while_it_is_open_goes_on_by_itself() {
    let (_zone, files) = fresh().await;
    put(&files, "/a", "1").await;
    let ino = files.stat("/a", At::Latest).await.unwrap().ino;
    let handle = files.open_handle(ino, OpenMode::ReadWrite).await.unwrap();
    save(&files, "/a", "2").await;
    let expected = told(&[(2, "2"), (1, "1")]);
    handle.write(0, Bytes::from("late")).await.unwrap();
    handle.flush().await.unwrap();
    assert_eq!(history(&files, "/a").await, expected);
    handle.close().await.unwrap();
    assert_eq!(history(&files, "/a").await, expected);
}

/// A file that is replaced at one of its names goes on at the others by itself.
#[tokio::test]
async fn a_file_that_is_replaced_at_one_name_goes_on_at_the_other() {
    let (_zone, files) = fresh().await;
    put(&files, "/a", "1").await;
    files.hard_link("/a", "/b", Durability::Sync).await.unwrap();
    save(&files, "/a", "saved").await;
    put(&files, "/b", "2").await;
    put(&files, "/b", "3").await;
    assert_eq!(history(&files, "/a").await, told(&[(2, "saved"), (1, "1")]));
    assert_eq!(
        history(&files, "/b").await,
        told(&[(3, "3"), (2, "2"), (1, "1")])
    );
    // It comes back to its other name, with all that it was in between.
    replace(&files, "/b", "/a").await;
    assert_eq!(
        history(&files, "/a").await,
        told(&[(3, "3"), (2, "saved"), (1, "1")])
    );
}

/// Undoing a rename over a file, and undoing that, leaves each path with all its versions.
#[tokio::test]
async fn a_replacement_that_is_undone_and_redone_loses_no_version() {
    let (_zone, files) = fresh().await;
    put(&files, "/a", "1").await;
    put(&files, "/a", "2").await;
    put(&files, "/b", "x").await;
    put(&files, "/b", "y").await;
    let undo = async || {
        let last = files.revision().await.unwrap();
        let what = UndoOptions::new(UndoWhat::Operation(last));
        files.undo(what).await.unwrap();
    };
    let contents = async |path: &str| {
        let all = history(&files, path).await.into_iter();
        let mut all: Vec<String> = all.map(|(_, text)| text).collect();
        all.dedup();
        all
    };
    replace(&files, "/b", "/a").await;
    assert_eq!(contents("/a").await, ["y", "2", "1"]);
    undo().await;
    assert_eq!(text(&files, "/a").await, "2");
    assert_eq!(contents("/a").await, ["2", "y", "2", "1"]);
    assert_eq!(contents("/b").await, ["y", "x"]);
    undo().await;
    assert_eq!(text(&files, "/a").await, "y");
    assert_eq!(contents("/a").await, ["y", "2", "y", "2", "1"]);
    assert!(!files.exists("/b", At::Latest).await.unwrap());
    undo().await;
    assert_eq!(contents("/b").await, ["y", "x"]);
}

/// A forked file keeps the versions that it had by renames, and gets more by them.
#[tokio::test]
async fn a_forked_file_keeps_the_versions_that_renames_made() {
    let (_zone, files) = fresh().await;
    put(&files, "/d/a", "1").await;
    save(&files, "/d/a", "2").await;
    files
        .fork("/d", "/fork", ForkOptions::default())
        .await
        .unwrap();
    save(&files, "/d/a", "origin").await;
    assert_eq!(
        history(&files, "/fork/a").await,
        told(&[(2, "2"), (1, "1")])
    );
    save(&files, "/fork/a", "3").await;
    save(&files, "/fork/a", "4").await;
    assert_eq!(
        history(&files, "/fork/a").await,
        told(&[(4, "4"), (3, "3"), (2, "2"), (1, "1")])
    );
}

/// The steps of one batch are one version, also where they replace files.
#[tokio::test]
async fn a_batch_that_replaces_files_makes_one_version() {
    let (_zone, files) = fresh().await;
    put(&files, "/a", "1").await;
    put(&files, "/b", "2").await;
    let rename = |from: &str| BatchStep::Rename {
        from: from.into(),
        to: "/a".into(),
        options: MoveOptions::default(),
    };
    let copy = BatchStep::Copy {
        from: "/b".into(),
        to: "/c".into(),
        options: MoveOptions::default(),
    };
    let steps = vec![copy, rename("/b"), rename("/c")];
    files.batch(steps, Durability::Sync).await.unwrap();
    let all = history(&files, "/a").await;
    let contents: Vec<&str> = all.iter().map(|(_, text)| &text[..]).collect();
    assert_eq!(contents, ["2", "1"]);
    let versions = files.versions("/a", 10, None).await.unwrap();
    let sources = files.version_sources("/a", &versions).await.unwrap();
    let mut told = sources.iter().map(|(n, from)| (*n, from.kind.as_str()));
    assert_eq!(told.next(), Some((all[0].0, "copy")));
}

/// Versions say what they were made from, also where a rename brought them.
#[tokio::test]
async fn versions_that_came_by_rename_know_their_sources() {
    let (_zone, files) = fresh().await;
    put(&files, "/other", "0").await;
    let copy = async |to: &str| {
        let options = MoveOptions::default();
        files.copy("/other", to, options).await.unwrap();
    };
    copy("/a").await;
    put(&files, "/a", "2").await;
    copy("/b").await;
    replace(&files, "/b", "/a").await;
    files.rollback("/a", 2, Durability::Sync).await.unwrap();
    save(&files, "/a", "5").await;
    let versions = files.versions("/a", 10, None).await.unwrap();
    let sources = files.version_sources("/a", &versions).await.unwrap();
    let told = sources.iter().map(|(n, from)| (*n, from.kind.as_str()));
    let told: Vec<_> = told.collect();
    assert_eq!(told, [(1, "copy"), (3, "copy"), (4, "rollback")]);
}
