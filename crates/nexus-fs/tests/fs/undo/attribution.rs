//! Tests whose lines are whose after the update of a fork, and after saves that replace a file.

use nexus_api::{DiffSession, ReviewSession, UpdateFork, ask};

use super::blame::{WAYS, blame, changes, save, sessions};
use super::common::{World, rename};
use crate::forks::fork;
use crate::support::{put, text};

/// Each line is named after the session that writes it.
#[tokio::test]
async fn an_update_leaves_each_line_to_its_writer() {
    for (ways, path) in (0..WAYS * WAYS).map(|it| (it, "/f/a")).chain([(0, "/f/b")]) {
        let world = World::new().await;
        let files = &world.others;
        put(&world.run("first"), "/p/a", &"first\n".repeat(8)).await;
        fork(files, "/p", "/f").await;
        if path != "/f/a" {
            rename(files, "/f/a", path).await;
        }
        for round in 0..2 {
            let (ours, theirs) = (format!("fork{round}"), format!("origin{round}"));
            let content = format!("{}{ours}\n", text(files, path).await);
            save(&world.run(&ours), ways, path, &content).await;
            let content = format!("{theirs}\n{}", text(files, "/p/a").await);
            save(&world.run(&theirs), ways / WAYS, "/p/a", &content).await;
            let (updater, fork) = (world.run("updater"), "/f".to_owned());
            let updated = updater.update_fork(ask!(UpdateFork { fork })).await;
            assert!(updated.unwrap().conflicts.is_empty(), "{ways}");
            let content = text(files, path).await;
            let found = sessions(&blame(files, path, None).await);
            assert_eq!(found, Vec::from_iter(content.lines()), "{ways} {path}");
        }
    }
}

/// Saves as `sed -i` does, or as `sed -i.bak`.
async fn sed(world: &World, session: &str, content: &str, keeps_backup: bool) {
    let files = &world.run(session).acting_for(None, Some("sed".into()));
    put(files, "/sed123", content).await;
    if keeps_backup {
        rename(files, "/f", "/f.bak").await;
    }
    rename(files, "/sed123", "/f").await;
}

#[tokio::test]
async fn a_backup_is_added_and_its_past_belongs_to_the_saved_file() {
    for creator in ["others", "ours"] {
        let world = World::new().await;
        let files = &world.others;
        put(&world.run(creator), "/f", "1\n2\n").await;
        sed(&world, "ours", "1\n2\na\n", false).await;
        sed(&world, "others", "1\n2\na\nb\n", false).await;
        sed(&world, "ours", "1\n2\na\nb\nc\n", true).await;
        let session = Some("ours".to_owned());
        let review = files.review_session(ask!(ReviewSession {
            session: session.clone()
        }));
        let mut shown = Vec::new();
        for file in review.await.unwrap().files {
            let own = files.diff_session(ask!(DiffSession {
                session: session.clone(),
                path: file.path.clone(),
                kind: Some(file.kind),
                before: file.before.0,
                after: file.after.0,
            }));
            for diff in own.await.unwrap().diffs {
                shown.push(format!("{} {}", file.path, changes(&diff).concat()));
            }
        }
        let first = if creator == "ours" {
            "/f +1+2+a"
        } else {
            "/f +a"
        };
        assert_eq!(shown, [first, "/f +c", "/f.bak +1+2+a+b"]);
    }
}
