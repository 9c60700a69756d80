//! Tests the review of a session's work at or below a path.

use nexus_api::{ReviewSession, SessionReview, ask};
use nexus_fs::Session;
use nexus_kernel::{Kind, Result};

use super::blame::{WAYS, save};
use super::common::{World, refused, remove, rename};
use crate::support::put;

async fn review(files: &Session, prefix: &str) -> Result<SessionReview> {
    let request = ask!(ReviewSession {
        session: Some("ours".to_owned()),
        path_prefix: Some(prefix.to_owned()),
    });
    files.review_session(request).await
}

#[tokio::test]
async fn a_path_selects_all_changes_to_the_files_that_were_or_are_there() {
    for way in 0..WAYS {
        let world = World::new().await;
        let (ours, others) = (&world.ours, &world.others);
        for path in ["/old/in/f", "/one/g", "/two/other", "/gone/h", "/same/i"] {
            put(others, path, "old").await;
        }
        for path in ["/old/in/f", "/one/g", "/gone/h", "/same/i"] {
            save(ours, way, path, "new").await;
        }
        rename(ours, "/old", "/new").await;
        rename(ours, "/one/g", "/two/g").await;
        put(ours, "/two/g", "newer").await;
        remove(ours, "/gone").await;

        let all = review(others, "/").await.unwrap().files;
        for (path, prefixes) in [
            ("/new/in/f", ["/old/in", "/new/in/f"]),
            ("/two/g", ["/one", "/two"]),
            ("/gone/h", ["/gone/h"; 2]),
            ("/same/i", ["/same", "/same/i"]),
        ] {
            let file = all.iter().find(|it| it.path == path).unwrap();
            for prefix in prefixes {
                let found = review(others, prefix).await.unwrap().files;
                assert!(found.contains(file), "{way} {prefix}: {found:?}");
                assert!(found.len() < all.len(), "{way} {prefix}: {found:?}");
            }
        }
        refused(review(others, "/new/untouched").await, Kind::NotFound);
    }
}
