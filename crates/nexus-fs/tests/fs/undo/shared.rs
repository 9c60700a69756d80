//! Two agents work in the same files and directories. Undoing one agent's changes must keep the
//! other's.

use bytes::Bytes;
use nexus_fs::{
    At, MoveOptions, OnConflict, Replace, Session, UndoKind, UndoLines, UndoMerged, UndoOptions,
    UndoReport, WriteOptions,
};
use nexus_kernel::{Durability, Kind};

use super::common::{Entry, World, effect, everything, label, of, refused, remove, rename, undo};
use crate::support::{put, text};

impl World {
    async fn undo_as(&self, on_conflict: OnConflict, discard: &[&str]) -> UndoReport {
        let discard: Vec<String> = discard.iter().map(|path| (*path).to_owned()).collect();
        let options = UndoOptions {
            on_conflict,
            ..of("ours")
        };
        let would = UndoOptions {
            dry_run: true,
            ..options.clone()
        };
        let would = self.others.undo_discarding(would, &discard).await.unwrap();
        let done = self.others.undo_discarding(options, &discard).await;
        let done = done.unwrap_or_else(|error| panic!("{error}: {would:#?}"));
        assert_eq!(would.effects, done.effects);
        assert_eq!(would.conflicts, done.conflicts);
        assert_eq!(would.merged, done.merged);
        assert_eq!(would.kept, done.kept);
        self.assert_sound().await;
        done
    }

    async fn force(&self) -> UndoReport {
        self.undo_as(OnConflict::Force, &[]).await
    }

    async fn paths(&self) -> Vec<String> {
        let all = everything(&self.others).await;
        all.into_iter().map(|entry| entry.path).collect()
    }
}

/// Writes a file as many programs do, by renaming a new file over the old one.
async fn save(files: &Session, path: &str, content: &str) {
    let new = format!("{path}.new");
    put(files, &new, content).await;
    rename(files, &new, path).await;
}

fn merged(path: &str, odds: &[(u64, u64)]) -> UndoMerged {
    let odds = odds.iter();
    UndoMerged {
        path: path.to_owned(),
        odds: odds
            .map(|(first, count)| UndoLines {
                first: *first,
                count: *count,
            })
            .collect(),
    }
}

/// An undo takes back the lines of a run, and leaves those that others have written in the same file
/// since.
#[tokio::test]
async fn our_lines_go_and_those_of_others_stay() {
    let world = World::new().await;
    put(&world.others, "/f", "one\ntwo\nthree\nfour\n").await;
    put(&world.ours, "/f", "ONE\ntwo\nthree\nfour\nfive\n").await;
    put(&world.others, "/f", "ONE\ntwo\nthree\nFOUR\nfive\nsix\n").await;
    let done = text(&world.others, "/f").await;
    let report = world.undo_as(OnConflict::Abort, &[]).await;
    assert_eq!(
        text(&world.others, "/f").await,
        "one\ntwo\nthree\nFOUR\nsix\n"
    );
    assert_eq!(report.effects, [effect("/f", UndoKind::RestoreContent)]);
    assert_eq!(report.conflicts, []);
    assert_eq!(report.merged, [merged("/f", &[])]);
    undo(&world.others, report.revisions[0]).await;
    assert_eq!(text(&world.others, "/f").await, done);
}

/// So it does however often they took turns.
#[tokio::test]
async fn each_stretch_of_ours_is_taken_out_between_those_of_others() {
    let world = World::new().await;
    let mut lines = vec!["first".to_owned()];
    put(&world.others, "/f", "first\n").await;
    for turn in 0..20 {
        let (who, word) = match turn % 2 {
            0 => (&world.ours, "ours"),
            _ => (&world.others, "others"),
        };
        let place = (turn * 7) % (lines.len() + 1);
        lines.insert(place, format!("{word} {turn}"));
        put(who, "/f", &format!("{}\n", lines.join("\n"))).await;
    }
    let report = world.undo_as(OnConflict::Abort, &[]).await;
    assert_eq!(report.conflicts, []);
    lines.retain(|line| !line.starts_with("ours"));
    let expected = format!("{}\n", lines.join("\n"));
    assert_eq!(text(&world.others, "/f").await, expected);
    // There is nothing left to undo, and what is done again is as it was.
    refused(world.others.undo(of("ours")).await, Kind::NotFound);
}

/// A line that both have changed is a conflict: nothing is undone, or the file stays as it is, or by
/// force all but that line is.
#[tokio::test]
async fn a_line_that_both_changed_is_a_conflict_and_never_overwritten() {
    for (on_conflict, left) in [
        (OnConflict::Skip, "ONE\nmine\nTHREE\n"),
        (OnConflict::Force, "one\nmine\nthree\n"),
    ] {
        let world = World::new().await;
        put(&world.others, "/f", "one\ntwo\nthree\n").await;
        put(&world.ours, "/f", "ONE\nTWO\nTHREE\n").await;
        put(&world.others, "/f", "ONE\nmine\nTHREE\n").await;
        refused(world.others.undo(of("ours")).await, Kind::Conflict);
        let report = world.undo_as(on_conflict, &[]).await;
        assert_eq!(text(&world.others, "/f").await, left);
        assert_eq!(report.merged, [merged("/f", &[(2, 1)])]);
        assert_eq!(report.conflicts.len(), 1, "{report:?}");
        assert_eq!(report.kept, ["/f"]);
        world.undo_as(OnConflict::Abort, &["/f"]).await;
        assert_eq!(text(&world.others, "/f").await, "one\ntwo\nthree\n");
    }
}

/// A file that a run has made stays with the lines that others have added to it.
#[tokio::test]
async fn a_file_that_we_made_stays_with_the_lines_of_others() {
    let world = World::new().await;
    put(&world.ours, "/d/notes", "ours\nours too").await;
    put(&world.others, "/d/notes", "ours\nmine\nours too\nmine too").await;
    put(&world.ours, "/d/other", "ours\n").await;
    let report = world.undo_as(OnConflict::Abort, &[]).await;
    assert_eq!(text(&world.others, "/d/notes").await, "mine\nmine too");
    assert_eq!(world.paths().await, ["/d", "/d/notes"]);
    assert_eq!(report.merged, [merged("/d/notes", &[])]);
    undo(&world.others, report.revisions[0]).await;
    assert_eq!(
        text(&world.others, "/d/notes").await,
        "ours\nmine\nours too\nmine too"
    );
    // It goes when none of theirs is left.
    put(&world.others, "/d/notes", "ours\nours too").await;
    world.undo_as(OnConflict::Abort, &[]).await;
    assert!(world.paths().await.is_empty());
}

/// It makes no difference whether a program writes to a file or puts a new one in its place.
#[tokio::test]
async fn lines_are_merged_also_where_files_take_each_others_place() {
    for (ours, others) in [(false, true), (true, false), (true, true)] {
        let world = World::new().await;
        put(&world.others, "/f", "one\ntwo\nthree\n").await;
        label(&world.others, "/f", "key", Some("value")).await;
        let write = async |files: &Session, saves: bool, content: &str| match saves {
            true => save(files, "/f", content).await,
            false => put(files, "/f", content).await,
        };
        write(&world.ours, ours, "ONE\ntwo\nthree\n").await;
        write(&world.others, others, "ONE\ntwo\nTHREE\n").await;
        write(&world.ours, ours, "ONE\ntwo\nours\nTHREE\n").await;
        let done = everything(&world.others).await;
        let report = world.undo_as(OnConflict::Abort, &[]).await;
        assert_eq!(text(&world.others, "/f").await, "one\ntwo\nTHREE\n");
        assert_eq!(world.paths().await, ["/f"]);
        undo(&world.others, report.revisions[0]).await;
        assert_eq!(everything(&world.others).await, done, "{ours} {others}");
    }
}

/// By force a folder that a run has made loses the files of that run, and stays with those of others.
#[tokio::test]
async fn a_folder_that_we_made_stays_with_the_files_of_others() {
    let world = World::new().await;
    put(&world.others, "/elsewhere/moved", "theirs").await;
    for n in 0..5 {
        put(&world.ours, &format!("/d/e/ours-{n}"), "ours").await;
        put(&world.others, &format!("/d/e/theirs-{n}"), "theirs").await;
    }
    put(&world.ours, "/d/f/ours", "ours").await;
    put(&world.others, "/d/g/theirs", "theirs").await;
    rename(&world.others, "/elsewhere/moved", "/d/moved").await;
    let report = world.force().await;
    let theirs = [
        "/d/e/theirs-0",
        "/d/e/theirs-1",
        "/d/e/theirs-2",
        "/d/e/theirs-3",
        "/d/e/theirs-4",
        "/d/g",
        "/d/g/theirs",
        "/d/moved",
    ];
    assert_eq!(report.kept, theirs);
    let mut left = vec!["/d", "/d/e"];
    left.extend(theirs);
    left.push("/elsewhere");
    assert_eq!(world.paths().await, left);
    // A folder goes when all of theirs in it is named.
    world.undo_as(OnConflict::Force, &theirs[..7]).await;
    let left = ["/d", "/d/g", "/d/g/theirs", "/d/moved", "/elsewhere"];
    assert_eq!(world.paths().await, left);
    world.undo_as(OnConflict::Force, &theirs[5..]).await;
    assert_eq!(world.paths().await, ["/elsewhere"]);
}

/// A folder that a run has renamed gets its name back with all that others have done in it since.
#[tokio::test]
async fn a_folder_that_we_renamed_takes_the_work_of_others_back_with_it() {
    let world = World::new().await;
    put(&world.others, "/d/f", "one\n").await;
    rename(&world.ours, "/d", "/e").await;
    put(&world.others, "/e/f", "two\n").await;
    put(&world.others, "/e/new", "three\n").await;
    world.undo_as(OnConflict::Abort, &[]).await;
    assert_eq!(world.paths().await, ["/d", "/d/f", "/d/new"]);
    assert_eq!(text(&world.others, "/d/f").await, "two\n");
}

/// What others have made where something was that a run has deleted or moved stays, unless its path is
/// named.
#[tokio::test]
async fn what_others_made_in_the_place_of_ours_stays() {
    let world = World::new().await;
    put(&world.others, "/deleted", "old\n").await;
    put(&world.others, "/moved", "old\n").await;
    put(&world.others, "/folder/old", "old\n").await;
    remove(&world.ours, "/deleted").await;
    rename(&world.ours, "/moved", "/to").await;
    put(&world.ours, "/to", "ours\n").await;
    rename(&world.ours, "/folder", "/other").await;
    put(&world.others, "/deleted", "new\n").await;
    put(&world.others, "/moved", "new\n").await;
    put(&world.others, "/folder/new", "new\n").await;
    let report = world.force().await;
    assert_eq!(
        report.kept,
        ["/deleted", "/folder", "/folder/new", "/moved"]
    );
    for path in ["/deleted", "/moved", "/folder/new"] {
        assert_eq!(text(&world.others, path).await, "new\n");
    }
    // It keeps its place, and is otherwise what it was.
    assert_eq!(text(&world.others, "/to").await, "old\n");
    assert_eq!(text(&world.others, "/other/old").await, "old\n");
    world.undo_as(OnConflict::Force, &["/folder"]).await;
    assert_eq!(text(&world.others, "/folder/new").await, "new\n");
    let all: Vec<&str> = report.kept.iter().map(String::as_str).collect();
    world.undo_as(OnConflict::Force, &all).await;
    let left = ["/deleted", "/folder", "/folder/old", "/moved"];
    assert_eq!(world.paths().await, left);
    assert_eq!(text(&world.others, "/deleted").await, "old\n");
}

/// Metadata, tags and attributes that others have set stay, and a file with them.
#[tokio::test]
async fn what_others_said_of_a_file_stays() {
    let world = World::new().await;
    put(&world.others, "/f", "one\n").await;
    label(&world.others, "/f", "both", Some("old")).await;
    label(&world.ours, "/f", "both", Some("ours")).await;
    label(&world.ours, "/f", "ours", Some("1")).await;
    label(&world.others, "/f", "both", Some("theirs")).await;
    put(&world.ours, "/made", "ours\n").await;
    let tags = ["seen".to_owned()];
    let tagged = world.others.set_tags("/made", &tags, &[], Durability::Sync);
    tagged.await.unwrap();
    let report = world.force().await;
    assert_eq!(report.kept, ["/f", "/made"]);
    let metadata = world.others.metadata("/f", At::Latest).await.unwrap();
    assert_eq!(metadata, [("both".to_owned(), Bytes::from("theirs"))]);
    assert_eq!(world.others.tags("/made", At::Latest).await.unwrap(), tags);
    world.undo_as(OnConflict::Force, &["/f", "/made"]).await;
    assert_eq!(world.paths().await, ["/f"]);
    let metadata = world.others.metadata("/f", At::Latest).await.unwrap();
    assert_eq!(metadata, [("both".to_owned(), Bytes::from("old"))]);
}

/// What is no text, or too large a one, is at odds as a whole.
#[tokio::test]
async fn what_is_no_text_stays_as_others_have_it() {
    let world = World::new().await;
    let large = |line: &str| format!("{line}\n{}", "x\n".repeat(3 << 20));
    let contents = [
        (
            "/binary",
            ["a\n\0\n", "b\n\0\n", "b\n\0\nc\n"].map(str::to_owned),
        ),
        ("/large", [large("a"), large("b"), large("b") + "c\n"]),
    ];
    for (path, [before, ours, theirs]) in &contents {
        for (who, content) in [
            (&world.others, before),
            (&world.ours, ours),
            (&world.others, theirs),
        ] {
            let content = Bytes::from(content.clone());
            let written = who.write(path, content, WriteOptions::default());
            written.await.unwrap();
        }
    }
    refused(world.others.undo(of("ours")).await, Kind::Conflict);
    let report = world.force().await;
    assert_eq!(report.kept, ["/binary", "/large"]);
    assert_eq!(report.merged, []);
    for (path, [_, _, theirs]) in &contents {
        assert_eq!(text(&world.others, path).await, *theirs);
    }
}

/// A path to be discarded has to be there, and one below which others work does not stand for that.
#[tokio::test]
async fn only_paths_that_are_there_are_discarded() {
    let world = World::new().await;
    put(&world.ours, "/d/ours", "ours").await;
    put(&world.others, "/d/theirs", "theirs").await;
    let discarding = |paths: &[&str]| {
        let paths: Vec<String> = paths.iter().map(|path| (*path).to_owned()).collect();
        let files = world.others.clone();
        async move { files.undo_discarding(of("ours"), &paths).await }
    };
    let error = refused(discarding(&["/d/typo"]).await, Kind::NotFound);
    assert_eq!(error.fact("path"), Some("/d/typo"));
    refused(discarding(&["d/theirs"]).await, Kind::InvalidArgument);
    discarding(&["/d/theirs"]).await.unwrap();
    assert!(world.paths().await.is_empty());
}

/// A folder that a run has made stays with what others have in it, and so do the folders above; all else
/// of the run goes.
#[tokio::test]
async fn a_folder_of_ours_stays_with_the_files_of_others() {
    for discard in [&[][..], &["/report"]] {
        let world = World::new().await;
        put(&world.ours, "/report/a/ours", "ours").await;
        put(&world.ours, "/report/b/ours", "ours").await;
        put(&world.others, "/report/a/theirs", "theirs").await;
        let dry_run = UndoOptions {
            dry_run: true,
            ..of("ours")
        };
        let told = world.others.undo(dry_run).await.unwrap();
        assert_eq!(
            (&told.conflicts[..], &told.kept[..]),
            (&[][..], &["/report/a/theirs".to_owned()][..])
        );
        world.undo_as(OnConflict::Abort, discard).await;
        let left = ["/report", "/report/a", "/report/a/theirs"];
        assert_eq!(world.paths().await, left);
    }
}

/// What changed places with something of others changes back with what they have written since.
#[tokio::test]
async fn what_changed_places_keeps_the_lines_of_others() {
    let world = World::new().await;
    put(&world.others, "/a", "a\n").await;
    put(&world.others, "/b", "b\n").await;
    let exchange = MoveOptions {
        replace: Replace::Exchange,
        ..MoveOptions::default()
    };
    world.ours.rename("/a", "/b", exchange).await.unwrap();
    put(&world.others, "/b", "a\nmore\n").await;
    world.undo_as(OnConflict::Abort, &[]).await;
    assert_eq!(text(&world.others, "/a").await, "a\nmore\n");
    assert_eq!(text(&world.others, "/b").await, "b\n");
}

/// What others have made under a name that a run has used before gets that name back, also where the run
/// has moved or deleted it.
#[tokio::test]
async fn what_others_made_under_a_name_of_ours_comes_back_to_it() {
    for moved in [true, false] {
        let world = World::new().await;
        put(&world.ours, "/d/ours", "ours").await;
        rename(&world.others, "/d", "/elsewhere").await;
        put(&world.others, "/d/theirs", "theirs").await;
        match moved {
            true => drop(rename(&world.ours, "/d", "/taken").await),
            false => drop(remove(&world.ours, "/d").await),
        }
        world.undo_as(OnConflict::Force, &[]).await;
        assert_eq!(world.paths().await, ["/d", "/d/theirs"], "{moved}");
    }
}

/// A folder that a run has made stays where a file of others comes back in it, which the run had replaced.
#[tokio::test]
async fn a_folder_that_we_made_stays_with_what_others_get_back_in_it() {
    for saves in [1, 2] {
        let world = World::new().await;
        put(&world.ours, "/d/below/ours", "ours").await;
        put(&world.others, "/d/below/theirs", "theirs\n").await;
        for _ in 1..saves {
            save(&world.others, "/d/below/theirs", "theirs\n").await;
        }
        save(&world.ours, "/d/below/theirs", "").await;
        world.undo_as(OnConflict::Force, &[]).await;
        assert_eq!(world.paths().await, ["/d", "/d/below", "/d/below/theirs"]);
        assert_eq!(text(&world.others, "/d/below/theirs").await, "theirs\n");
    }
}

/// What others have written is theirs, also where it says the same as what a run had written there before.
#[tokio::test]
async fn what_others_wrote_again_after_us_is_theirs() {
    let world = World::new().await;
    put(&world.others, "/line", "host\nport = 80\n").await;
    put(&world.ours, "/line", "host\nport = 90\n").await;
    put(&world.others, "/line", "host\nport = 80\n").await;
    put(&world.others, "/line", "host\nport = 90\n").await;
    put(&world.ours, "/turned", "draft").await;
    put(&world.others, "/turned", "final").await;
    put(&world.others, "/turned", "draft").await;
    let before = everything(&world.others).await;
    refused(world.others.undo(of("ours")).await, Kind::Conflict);
    world.force().await;
    let after = everything(&world.others).await;
    let contents = |tree: &[Entry]| -> Vec<_> {
        tree.iter()
            .map(|entry| (entry.path.clone(), entry.content.clone()))
            .collect()
    };
    assert_eq!(contents(&after), contents(&before));
}

/// What others say of a file that we made keeps it, also where we have saved it by a rename since.
#[tokio::test]
async fn a_label_of_others_stays_on_a_file_that_we_replaced() {
    let world = World::new().await;
    put(&world.ours, "/f", "one\n").await;
    label(&world.others, "/f", "others", Some("1")).await;
    save(&world.ours, "/f", "two\n").await;
    world.force().await;
    let left = everything(&world.others).await;
    let labels = left.iter().flat_map(|entry| &entry.metadata);
    let labels: Vec<&str> = labels.map(|(key, _)| key.as_str()).collect();
    assert_eq!((left[0].path.as_str(), labels), ("/f", vec!["others"]));
}

/// A file that we made goes, whatever others have had and deleted at its name before.
#[tokio::test]
async fn a_file_of_ours_goes_from_where_others_deleted_another() {
    let world = World::new().await;
    put(&world.run("before"), "/old", "old\n").await;
    save(&world.ours, "/old", "ours\n").await;
    rename(&world.others, "/old", "/new").await;
    remove(&world.others, "/new").await;
    put(&world.ours, "/new", "ours again\n").await;
    world.force().await;
    assert!(!world.paths().await.contains(&"/new".to_owned()));
}

/// A file that we made goes, though we have written in another that others moved away from its name and
/// deleted.
#[tokio::test]
async fn a_file_of_ours_goes_from_where_others_moved_another_away() {
    let world = World::new().await;
    put(&world.others, "/f", "one\n").await;
    put(&world.ours, "/f", "one\ntwo\n").await;
    rename(&world.others, "/f", "/g").await;
    put(&world.ours, "/f", "ours\n").await;
    remove(&world.others, "/g").await;
    world.force().await;
    assert!(world.paths().await.is_empty());
}
