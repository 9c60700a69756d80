//! Tests retention for files that were saved by renaming a new file over the old one.

use std::time::Duration;

use nexus_fs::{MoveOptions, NewSnapshot};

use super::{HOUR, Kept, oldest};

impl Kept {
    /// Writes a new file and renames it over `path`.
    async fn save(&self, path: &str, content: &str) {
        self.write("/new", "").await;
        self.write("/new", content).await;
        self.replace("/new", path).await;
    }

    async fn replace(&self, from: &str, to: &str) {
        let renamed = self.files.rename(from, to, MoveOptions::default());
        renamed.await.unwrap();
    }

    async fn numbers(&self, path: &str) -> Vec<u64> {
        let versions = self.files.versions(path, 10, None).await.unwrap();
        versions.iter().map(|version| version.version).collect()
    }
}

/// The versions of a file that was saved by rename expire by age like any others, and a read of an
/// expired version reports that it was removed. A version that a snapshot retains is still listed,
/// even if later versions were removed.
#[tokio::test]
async fn versions_that_were_replaced_by_rename_go_by_their_age() {
    let kept = Kept::new().await;
    kept.write("/d/f", "1").await;
    kept.save("/d/f", "2").await;
    let new = NewSnapshot {
        name: Some("s".into()),
        ..NewSnapshot::default()
    };
    kept.files.create_snapshot("/", new).await.unwrap();
    for content in ["3", "4", "5"] {
        kept.save("/d/f", content).await;
    }
    assert_eq!(kept.numbers("/d/f").await, [5, 4, 3, 2, 1]);
    kept.keep("/d/**", Some(HOUR), None).await;
    kept.pass(HOUR * 2);
    kept.save("/d/f", "6").await;
    kept.compact().await;
    assert_eq!(kept.numbers("/d/f").await, [6, 5, 2]);
    for gone in [4, 3, 1] {
        oldest(&kept.files.read_version("/d/f", gone).await.unwrap_err());
    }
    let held = kept.files.read_version("/d/f", 2).await.unwrap();
    assert_eq!(held.bytes, "2");
    kept.files.delete_snapshot("s").await.unwrap();
    kept.compact().await;
    assert_eq!(kept.numbers("/d/f").await, [6, 5]);
    assert!(kept.problems().await.is_empty());
}

/// Where a content came from is known for as long as the file has it, also when a rename has made it a
/// later version.
#[tokio::test]
async fn where_a_content_came_from_stays_known_after_a_rename() {
    let kept = Kept::new().await;
    for content in ["1", "2", "3"] {
        kept.write("/a", content).await;
    }
    let copied = kept.files.copy("/a", "/b", MoveOptions::default());
    copied.await.unwrap();
    kept.replace("/b", "/a").await;
    kept.keep("/**", Some(Duration::from_secs(60)), None).await;
    for _ in 0..3 {
        kept.pass(HOUR);
        kept.write("/later", "x").await;
        kept.compact().await;
    }
    let versions = kept.files.versions("/a", 10, None).await.unwrap();
    let numbers: Vec<u64> = versions.iter().map(|version| version.version).collect();
    assert_eq!(numbers, [4]);
    oldest(&kept.files.read_version("/a", 3).await.unwrap_err());
    let sources = kept.files.version_sources("/a", &versions).await.unwrap();
    assert_eq!(sources[&4].kind.as_str(), "copy");
    assert!(kept.problems().await.is_empty());
}
