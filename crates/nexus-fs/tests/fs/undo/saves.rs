//! Tests what counts as the same file and as one save. The tests of mounts do so with real programs.

use nexus_api::{ChangedFileKind, ListDeleted, ListSaves, Restore, ReviewSession, Undo, ask};
use nexus_fs::{At, OnConflict, Session, Stores, UndoOptions};
use nexus_kernel::{Kind, Limits};

use super::common::{World, keep_nothing, of, refused, remove, rename};
use crate::costs::limited_store;
use crate::support::{memory_stores, put, text};

const BASE: &str = "one\ntwo\nthree\nfour\nfive\n";
const OURS: &str = "ONE\ntwo\nthree\nfour\nfive\n";
const BOTH: &str = "ONE\ntwo\nthree\nfour\nFIVE\n";
const THEIRS: &str = "one\ntwo\nthree\nfour\nFIVE\n";

fn with(files: &Session, program: &str) -> Session {
    files.acting_for(None, Some(program.into()))
}

async fn edited() -> World {
    let world = World::new().await;
    put(&world.run("before"), "/d/f", BASE).await;
    put(&world.ours, "/d/f", OURS).await;
    world
}

/// Moves the file aside, and fills a new one in two steps.
async fn save(files: &Session, aside: &str, content: &str) {
    rename(files, "/d/f", aside).await;
    for part in ["", &content[..2], content] {
        put(files, "/d/f", part).await;
    }
}

#[tokio::test]
async fn a_rotated_log_is_followed_and_its_successor_is_left_alone() {
    let world = edited().await;
    rename(&with(&world.others, "rotate"), "/d/f", "/d/f.1").await;
    put(&with(&world.others, "server"), "/d/f", "started\n").await;
    assert!(world.undo().await.backups.is_empty());
    assert_eq!(text(&world.others, "/d/f.1").await, BASE);
    assert_eq!(text(&world.others, "/d/f").await, "started\n");
}

#[tokio::test]
async fn a_similar_file_from_another_program_is_a_conflict_that_force_resolves() {
    let world = edited().await;
    rename(&with(&world.others, "mv"), "/d/f", "/d/alice").await;
    put(&with(&world.others, "cp"), "/d/f", BOTH).await;
    refused(world.others.undo(of("ours")).await, Kind::Conflict);
    let force = UndoOptions {
        on_conflict: OnConflict::Force,
        ..of("ours")
    };
    let report = world.others.undo(force).await.unwrap();
    assert!(report.conflicts[0].message.is_some());
    assert_eq!(text(&world.others, "/d/alice").await, BASE);
    assert_eq!(text(&world.others, "/d/f").await, THEIRS);
}

#[tokio::test]
async fn our_text_that_one_writer_deleted_and_another_wrote_again_is_a_conflict() {
    let world = edited().await;
    remove(&world.others, "/d/f").await;
    put(&world.run("later"), "/d/f", OURS).await;
    refused(world.others.undo(of("ours")).await, Kind::Conflict);
}

#[tokio::test]
async fn a_file_that_is_taken_for_a_backup_is_named() {
    let world = edited().await;
    save(&with(&world.others, "script"), "/d/alice", BOTH).await;
    assert_eq!(world.undo().await.backups, ["/d/alice"]);
    assert_eq!(text(&world.others, "/d/f").await, THEIRS);
}

#[derive(Clone, Copy, Debug)]
enum Backup {
    Moved,
    Copied,
    CopiedInPlace,
}

/// Saves the file, and leaves its old text in `/d/f.bak`.
async fn save_with_backup(files: &Session, backup: Backup, content: &str) {
    let editor = with(files, "editor");
    let old = text(&editor, "/d/f").await;
    if matches!(backup, Backup::Copied) && editor.stat("/d/f.bak", At::Latest).await.is_ok() {
        remove(&editor, "/d/f.bak").await;
    }
    if matches!(backup, Backup::Moved) {
        put(&editor, "/d/new", content).await;
        rename(&editor, "/d/f", "/d/f.bak").await;
        rename(&editor, "/d/new", "/d/f").await;
    } else {
        put(&editor, "/d/f.bak", &old).await;
        put(&editor, "/d/f", content).await;
    }
}

#[tokio::test]
async fn a_backup_of_our_text_that_we_replaced_returns_and_is_named() {
    let ways = [Backup::Moved, Backup::Copied, Backup::CopiedInPlace];
    for first in [None].into_iter().chain(ways.map(Some)) {
        for (theirs, last) in ways.into_iter().flat_map(|it| ways.map(|last| (it, last))) {
            let world = World::new().await;
            put(&world.run("before"), "/d/f", BASE).await;
            match first {
                Some(first) => save_with_backup(&world.ours, first, OURS).await,
                None => _ = put(&world.ours, "/d/f", OURS).await,
            }
            save_with_backup(&world.others, theirs, BOTH).await;
            save_with_backup(&world.ours, last, &BOTH.replace("three", "THREE")).await;
            let report = world.undo().await;
            let story = format!("{first:?}, {theirs:?}, {last:?}: {report:?}");
            assert_eq!(report.remaining, [], "{story}");
            assert_eq!(report.backups, ["/d/f.bak"], "{story}");
            assert_eq!(text(&world.others, "/d/f").await, THEIRS, "{story}");
            assert_eq!(text(&world.others, "/d/f.bak").await, OURS, "{story}");
            world.assert_sound().await;
        }
    }
}

#[tokio::test]
async fn a_backup_that_both_sides_replaced_in_turn_is_not_reported_as_lost() {
    let world = World::new().await;
    put(&world.run("before"), "/d/f", BASE).await;
    let third = BOTH.replace("three", "THREE");
    save_with_backup(&world.ours, Backup::Moved, OURS).await;
    save_with_backup(&world.others, Backup::Copied, BOTH).await;
    save_with_backup(&world.ours, Backup::Moved, &third).await;
    save_with_backup(&world.others, Backup::Copied, &format!("{third}six\n")).await;
    let report = world.undo().await;
    assert_eq!(report.remaining, []);
    assert_eq!(report.backups, ["/d/f.bak"]);
    assert_eq!(text(&world.others, "/d/f").await, format!("{THEIRS}six\n"));
    assert_eq!(text(&world.others, "/d/f.bak").await, third);
}

#[tokio::test]
async fn an_older_file_from_which_we_took_our_text_is_no_backup() {
    let world = World::new().await;
    put(&world.run("before"), "/d/f", BASE).await;
    put(&world.run("before"), "/d/f.draft", OURS).await;
    put(&world.ours, "/d/f", OURS).await;
    put(&world.others, "/d/f", BOTH).await;
    remove(&world.ours, "/d/f.draft").await;
    assert!(world.undo().await.backups.is_empty());
    assert_eq!(text(&world.others, "/d/f.draft").await, OURS);
}

#[tokio::test]
async fn a_save_whose_old_text_was_collected_is_a_conflict() {
    let world = edited().await;
    save(&with(&world.others, "editor"), "/d/f~", BOTH).await;
    remove(&world.others, "/d/f~").await;
    keep_nothing(&world.others, "/d/**").await;
    refused(world.others.undo(of("ours")).await, Kind::Conflict);
    assert_eq!(text(&world.others, "/d/f").await, BOTH);
}

#[tokio::test]
async fn lines_that_were_moved_to_another_file_are_reported() {
    let world = World::new().await;
    put(&world.run("before"), "/f", BASE).await;
    put(&world.ours, "/f", &format!("{BASE}bot\n")).await;
    put(&world.others, "/g", "ann\n  bot\n").await;
    put(&world.others, "/f", BASE).await;
    let remaining = world.undo().await.remaining;
    assert_eq!(
        (remaining[0].path.as_deref(), &*remaining[0].cause),
        (Some("/g"), "moved_lines")
    );
}

#[tokio::test]
async fn files_of_others_return_with_a_directory_that_we_made_and_deleted() {
    let world = World::new().await;
    put(&world.ours, "/d/e/ours", "ours").await;
    put(&world.others, "/d/e/theirs", "theirs").await;
    remove(&world.ours, "/d").await;
    world.undo().await;
    assert_eq!(text(&world.others, "/d/e/theirs").await, "theirs");
    refused(
        world.others.stat("/d/e/ours", At::Latest).await,
        Kind::NotFound,
    );
    world.assert_sound().await;
}

#[tokio::test]
async fn transactions_that_shared_a_write_ahead_log_are_a_conflict() {
    for we_close_last in [false, true] {
        let world = World::new().await;
        let database = |rows: &str| format!("SQLite format 3\0{rows:496}");
        put(&world.run("before"), "/db", &database("")).await;
        put(&world.ours, "/db-wal", "\0ours").await;
        put(&world.others, "/db-wal", "\0ours theirs").await;
        let last = if we_close_last {
            &world.ours
        } else {
            &world.others
        };
        put(last, "/db", &database("ours theirs")).await;
        remove(last, "/db-wal").await;
        let error = refused(world.others.undo(of("ours")).await, Kind::Conflict);
        assert_eq!(error.fact("path"), Some("/db"));
    }
}

#[tokio::test]
async fn lines_that_a_program_took_away_and_put_back_are_still_ours() {
    let world = edited().await;
    for stage in [BASE, THEIRS, BOTH] {
        put(&with(&world.others, "git"), "/d/f", stage).await;
    }
    world.undo().await;
    assert_eq!(text(&world.others, "/d/f").await, THEIRS);
}

#[tokio::test]
async fn our_text_is_reported_where_others_have_written_it_back() {
    for is_branch in [false, true] {
        let world = edited().await;
        match is_branch {
            true => put(&world.ours, "/d/f", BASE).await,
            false => _ = rename(&world.others, "/d", "/old").await,
        }
        put(&with(&world.others, "copy"), "/d/f", OURS).await;
        assert_eq!(
            world.undo().await.remaining[0].path.as_deref(),
            Some("/d/f")
        );
    }
}

#[tokio::test]
async fn the_path_of_a_file_selects_the_saves_that_replaced_it() {
    let world = edited().await;
    save(&with(&world.ours, "editor"), "/d/f~", BOTH).await;
    let options = UndoOptions {
        path_prefix: Some("/d/f".into()),
        ..of("ours")
    };
    assert_eq!(world.others.undo(options).await.unwrap().remaining, []);
    assert_eq!(text(&world.others, "/d/f").await, BASE);
}

#[tokio::test]
async fn only_our_files_of_a_shared_fork_are_taken_out_of_its_merge() {
    let world = World::new().await;
    put(&world.others, "/d/f", BASE).await;
    crate::forks::fork(&world.others, "/d", "/fork").await;
    put(&world.ours, "/fork/f", OURS).await;
    put(&world.ours, "/fork/new", "ours").await;
    put(&world.others, "/theirs/f", "theirs").await;
    rename(&world.others, "/theirs", "/fork/theirs").await;
    rename(&world.others, "/fork/new", "/fork/final").await;
    world
        .others
        .merge("/fork", Default::default())
        .await
        .unwrap();
    remove(&world.others, "/fork").await;
    let remaining = world.undo().await.remaining;
    assert_eq!(
        Vec::from_iter(remaining.iter().flat_map(|it| &it.path)),
        ["/d/final"]
    );
    assert_eq!(text(&world.others, "/d/f").await, BASE);
    assert_eq!(text(&world.others, "/d/theirs/f").await, "theirs");
}

#[tokio::test]
async fn a_merge_gives_no_database_the_log_of_another() {
    let world = World::new().await;
    let (files, database) = (&world.others, |rows: &str| {
        format!("SQLite format 3\0{rows:496}")
    });
    put(files, "/d/db", &database("")).await;
    crate::forks::fork(files, "/d", "/fork").await;
    put(files, "/fork/db-wal", "\0fork").await;
    put(files, "/d/db", &database("target")).await;
    let report = files.merge("/fork", Default::default()).await.unwrap();
    assert_eq!(
        (report.applied, &*report.conflicts[0].path),
        (false, "/d/db")
    );
}

#[tokio::test]
async fn a_deleted_directory_is_listed_until_its_last_file_is_back() {
    let world = edited().await;
    let files = &world.ours;
    put(files, "/d/g", "other").await;
    for path in ["/d/f", "/d/g", "/d"] {
        remove(files, path).await;
    }
    put(files, "/d/f", "junk").await;
    let list = ask!(ListDeleted { path: "/".into() });
    for taken in [1, 0] {
        let deletions = files.list_deleted(list.clone()).await.unwrap().deletions;
        let [deletion] = &deletions[..] else {
            panic!("{deletions:?}")
        };
        let (path, at) = (deletion.path.clone(), deletion.before.to_string().into());
        let restore = ask!(Restore {
            path,
            at,
            only_deleted: true
        });
        assert_eq!(
            files
                .restore_request(&restore)
                .await
                .unwrap()
                .remaining
                .len(),
            taken
        );
        rename(files, "/d/f", &format!("/moved-{taken}")).await;
    }
    assert_eq!(text(files, "/moved-0").await, OURS);
    assert_eq!(files.list_deleted(list).await.unwrap().deletions, []);
}

#[tokio::test]
async fn history_and_review_see_one_save() {
    let world = edited().await;
    save(&with(&world.others, "editor"), "/d/f.old", BOTH).await;
    let mut query = ask!(ListSaves {
        path: "/d/f".into(),
        limit: Some(1)
    });
    for expected in [BOTH, OURS, BASE] {
        let save = world
            .others
            .list_saves(query.clone())
            .await
            .unwrap()
            .remove(0);
        let content = world.others.read("/d/f", At::Revision(save.revision)).await;
        assert_eq!(content.unwrap().bytes, expected);
        query.before = Some(save.revision.0);
    }
    assert_eq!(world.others.list_saves(query).await.unwrap(), []);
    let review = ask!(ReviewSession {
        session: Some("others".into())
    });
    let files = world.others.review_session(review).await.unwrap().files;
    let files = Vec::from_iter(files.iter().map(|it| (&*it.path, it.kind)));
    assert_eq!(
        files,
        [
            ("/d/f", ChangedFileKind::Modified),
            ("/d/f.old", ChangedFileKind::Added)
        ]
    );
}

#[tokio::test]
async fn changed_files_get_new_times_unless_the_old_ones_are_asked_for() {
    for restore_times in [false, true] {
        let world = World::new().await;
        let mut times = Vec::new();
        for path in ["/edited", "/deleted", "/moved", "/replaced/f"] {
            put(&world.others, path, "old").await;
            times.push((
                path,
                world.others.stat(path, At::Latest).await.unwrap().modified,
            ));
        }
        put(&world.ours, "/edited", "new").await;
        remove(&world.ours, "/deleted").await;
        rename(&world.ours, "/moved", "/elsewhere").await;
        rename(&world.ours, "/replaced", "/aside").await;
        put(&world.ours, "/replaced/f", "new").await;
        let (built, session) = (world.others.now(), Some("ours".into()));
        world
            .others
            .undo_request(&ask!(Undo {
                session,
                restore_times
            }))
            .await
            .unwrap();
        for (path, old) in times {
            let new = world.others.stat(path, At::Latest).await.unwrap().modified;
            assert!(
                if restore_times {
                    new == old
                } else {
                    new > built
                },
                "{path}"
            );
        }
    }
}

#[tokio::test]
async fn undoing_one_save_reads_no_more_after_a_long_history() {
    let mut scanned = Vec::new();
    for saves in [40, 400] {
        let store = limited_store(Limits::STANDARD);
        let world = World::on(Stores {
            metastore: store.clone(),
            ..memory_stores()
        })
        .await;
        let editor = with(&world.ours, "editor");
        for number in 0..saves {
            put(&editor, "/f", "").await;
            put(&editor, "/f", &number.to_string()).await;
        }
        let save = Some(editor.revision().await.unwrap().0);
        store.take();
        editor.undo_request(&ask!(Undo { save })).await.unwrap();
        scanned.push(store.take());
        assert_eq!(text(&editor, "/f").await, (saves - 2).to_string());
    }
    assert!(scanned[1] <= 2 * scanned[0], "{scanned:?}");
}
