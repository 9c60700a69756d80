//! Tests reviewing a session, and undoing or merging its work file by file.

use nexus_api::ChangedFileKind::{Added, Modified, Removed, Renamed};
use nexus_api::{ListActivity, MergeChoice, MergeResolution, ReviewSession, ask};
use nexus_fs::{At, ForkOptions, MergeOptions};
use nexus_kernel::Kind;
use nexus_service_api::Context;

use super::common::{World, of, remove, rename};
use crate::support::{put, text};

#[tokio::test]
async fn a_session_is_reviewed_by_net_effect_and_undone_by_file() {
    let world = World::new().await;
    let (ours, others) = (&world.ours, &world.others);
    for path in ["/a", "/b", "/c"] {
        put(others, path, "old").await;
    }
    put(ours, "/a.tmp", "new").await;
    rename(ours, "/a.tmp", "/a").await;
    remove(ours, "/b").await;
    rename(ours, "/c", "/d").await;
    put(ours, "/e/f", "new").await;

    let session = Some("ours".to_owned());
    let review = others
        .review_session(ask!(ReviewSession { session }))
        .await
        .unwrap();
    let files: Vec<_> = review
        .files
        .iter()
        .map(|file| (file.path.as_str(), file.kind))
        .collect();
    assert_eq!(
        files,
        [
            ("/a", Modified),
            ("/b", Removed),
            ("/d", Renamed),
            ("/e/f", Added)
        ]
    );
    let paths = ["/a".to_owned(), "/missing".to_owned()];
    let last = others.last_changes(&paths, At::Latest).await.unwrap();
    assert_eq!((last.len(), last[0].session.as_deref()), (1, Some("ours")));

    others.undo_paths(of("ours"), &paths, &[]).await.unwrap();
    assert_eq!(text(others, "/a").await, "old");
    for path in ["/a.tmp", "/b"] {
        assert!(!others.exists(path, At::Latest).await.unwrap());
    }
    world.undo().await;
    assert_eq!(text(others, "/b").await, "old");
}

#[tokio::test]
async fn pages_of_activity_have_whole_groups() {
    let world = World::new().await;
    let plain = world.zone.session(Context::system());
    for (number, files) in [&plain, &world.ours, &plain, &plain]
        .into_iter()
        .enumerate()
    {
        put(files, &format!("/{number}"), "x").await;
    }
    let mut query = ask!(ListActivity { limit: Some(1) });
    for expected in [(None, 2), (Some("ours"), 1), (None, 1)] {
        let page = plain.list_activity(query.clone()).await.unwrap();
        let summary = &page.sessions[0];
        assert_eq!((summary.session.as_deref(), summary.added), expected);
        query.cursor = page.next;
    }
}

#[tokio::test]
async fn a_resolution_applies_only_to_the_version_that_was_seen() {
    let world = World::new().await;
    let files = &world.ours;
    put(files, "/p/a", "base").await;
    files
        .fork("/p", "/f", ForkOptions::default())
        .await
        .unwrap();
    put(files, "/p/a", "into").await;
    put(files, "/f/a", "fork").await;
    for (seen, outcome, content) in [
        ("/f/a", Err(Kind::Conflict), "into"),
        ("/p/a", Ok(true), "both"),
    ] {
        let etag = files.stat(seen, At::Latest).await.unwrap().etag.unwrap();
        let resolutions = [MergeResolution {
            path: "/p/a".to_owned(),
            take: MergeChoice::Content,
            content: Some("both".to_owned()),
            if_match: Some(etag.to_string()),
        }];
        let merged = files
            .merge_resolving("/f", MergeOptions::default(), &resolutions)
            .await;
        assert_eq!(
            merged.map(|it| it.applied).map_err(|error| error.kind()),
            outcome
        );
        assert_eq!(text(files, "/p/a").await, content);
    }
}
