//! Tests that a file which the fork moves stays one file when an update brings in the origin's saves.

use nexus_api::{UpdateFork, ask};

use super::*;

/// Changes one line in the way of `sed -i`.
async fn save(files: &Session, top: &str, name: &'static str, line: &str) {
    let old = text(files, &format!("{top}/{name}")).await;
    let new = old.replace(&format!("{line}\n"), &format!("{line}!\n"));
    put(files, &format!("{top}/sed.tmp"), &new).await;
    Rename("sed.tmp", name).perform(files, top).await;
}

async fn update(files: &Session) {
    let fork = "/f".to_owned();
    let report = files.update_fork(ask!(UpdateFork { fork })).await.unwrap();
    assert_eq!(report.conflicts, []);
}

#[tokio::test]
async fn a_move_outlives_updates_that_bring_in_saves() {
    for (moves_first, saves, updates) in [
        (true, true, 1),
        (true, true, 2),
        (true, false, 1),
        (false, true, 1),
    ] {
        let (_zone, files) = fresh().await;
        put(&files, "/t/old", "a\nb\nc\nd\ne\nf\ng\nh\n").await;
        fork(&files, "/t", "/f").await;
        if saves {
            save(&files, "/f", "old", "a").await;
        }
        if moves_first {
            Rename("old", "new").perform(&files, "/f").await;
        }
        save(&files, "/t", "old", "d").await;
        for round in 0..updates {
            put(&files, "/t/other", &format!("{round}")).await;
            update(&files).await;
        }
        if !moves_first {
            Rename("old", "new").perform(&files, "/f").await;
        }
        save(&files, "/t", "old", "g").await;

        let case = format!("{moves_first} {saves} {updates}");
        let report = merge(&files, MergeStrategy::Report).await;
        assert_eq!(report.conflicts, [], "{case}");
        let first = if saves { "a!" } else { "a" };
        let expected = format!("{first}\nb\nc\nd!\ne\nf\ng!\nh\n");
        assert_eq!(text(&files, "/t/new").await, expected, "{case}");
        assert!(!below(&files, "/t").await.contains_key("old"), "{case}");
    }
}
