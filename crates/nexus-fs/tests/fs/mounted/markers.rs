//! Tests objects that are directory markers or have the same name as a directory.

use std::time::Duration;

use nexus_fs::{At, FileKind, MkdirOptions, MoveOptions, RemoveOptions};
use nexus_store_api::{ExternalStore, ListRequest};

use super::{Mounted, mounted, mounted_with, names, store, watched};
use crate::support::{put, text};

async fn keys(mounted: &Mounted) -> Vec<String> {
    let all = ListRequest {
        recursive: true,
        ..ListRequest::default()
    };
    let objects = mounted.bucket.list(&all).await.unwrap().objects;
    objects.into_iter().map(|object| object.key).collect()
}

fn recursive() -> RemoveOptions {
    RemoveOptions {
        recursive: true,
        ..RemoveOptions::default()
    }
}

/// An empty object with the name of a directory does not hide the directory, and is removed with
/// it.
#[tokio::test]
async fn a_marker_does_not_hide_its_folder() {
    let mounted = &mounted(&["d/e/a", "d/b"]).await;
    let Mounted { files, bucket, .. } = mounted;
    for marker in ["d", "d/e", "empty"] {
        store(bucket, marker, "").await;
    }
    let to = MoveOptions::default();
    files.copy("/m", "/copy", to).await.unwrap();
    assert_eq!(text(files, "/copy/d/e/a").await, "of d/e/a");
    assert_eq!(text(files, "/copy/empty").await, "");

    files.remove("/m/d/e/a", recursive()).await.unwrap();
    let emptied = files.stat("/m/d/e", At::Latest).await.unwrap();
    assert_eq!(emptied.kind, FileKind::Directory);
    files.rename("/m/d", "/m/new", to).await.unwrap();
    assert_eq!(keys(mounted).await, ["empty", "new/b", "new/e/"]);
}

#[tokio::test]
async fn an_object_that_is_named_like_a_marker_and_has_content_is_never_deleted() {
    let mounted = &mounted(&["d/a"]).await;
    store(&mounted.bucket, "d/", "payload").await;
    let to = MoveOptions::default();
    mounted.files.rename("/m/d", "/m/new", to).await.unwrap();
    assert_eq!(keys(mounted).await, ["d/", "new/a"]);
}

/// A folder with the name of a file shows beside it, and each can be changed without the other.
#[tokio::test]
async fn a_folder_shows_beside_a_file_of_its_name() {
    let mounted = &mounted(&["d", "d/a"]).await;
    let files = &mounted.files;
    assert_eq!(names(files, "/m").await, ["/m/d", "/m/d%2F", "/m/d%2F/a"]);
    assert_eq!(text(files, "/m/d").await, "of d");
    put(files, "/m/d%2F/b", "new").await;
    assert_eq!(keys(mounted).await, ["d", "d/a", "d/b"]);
    files.remove("/m/d%2F", recursive()).await.unwrap();
    assert_eq!(keys(mounted).await, ["d"]);
    assert_eq!(names(files, "/m").await, ["/m/d"]);
}

/// The same holds when the object and the folder are on different pages, or are looked up by name.
#[tokio::test]
async fn a_folder_shows_when_its_object_is_on_another_page() {
    // A page has 1,000 keys. It ends with the object, or between the object and the folder.
    for (before, content, folder) in [
        (999, "", "d"),
        (998, "", "d"),
        (999, "x", "d%2F"),
        (998, "x", "d%2F"),
    ] {
        let mut all: Vec<String> = (0..before).map(|n| format!("{n:04}")).collect();
        all.extend(["d-1", "d-2", "d/a", "z/a"].map(String::from));
        let all: Vec<&str> = all.iter().map(String::as_str).collect();
        let mut new = watched();
        new.fresh = Duration::from_secs(3600);
        let Mounted { files, bucket, .. } = &mounted_with(new, &all).await;
        store(bucket, "d", content).await;
        store(bucket, "z", content).await;
        let (d, z) = (
            format!("/m/{folder}/a"),
            format!("/m/{}/a", folder.replace('d', "z")),
        );
        assert_eq!(text(files, &z).await, "of z/a");
        assert_eq!(text(files, &d).await, "of d/a");
        let listed = names(files, "/m").await;
        assert!(
            listed.contains(&d) && listed.contains(&z),
            "{:?}",
            &listed[before..]
        );
        assert_eq!(listed.len(), before + 6 + 2 * content.len());
    }
}

/// Other programs see an empty folder that is made, moved or copied, and no marker for any other.
#[tokio::test]
async fn an_empty_folder_is_in_the_bucket() {
    let mounted = &mounted(&[]).await;
    let Mounted { files, bucket, .. } = mounted;
    store(bucket, "drop/", "").await;
    let to = MoveOptions::default();
    files.rename("/m/drop", "/m/incoming", to).await.unwrap();
    files.copy("/m/incoming", "/m/copy", to).await.unwrap();
    files
        .mkdir("/m/made", MkdirOptions::default())
        .await
        .unwrap();
    put(files, "/m/full/a", "text").await;
    assert_eq!(
        keys(mounted).await,
        ["copy/", "full/a", "incoming/", "made/"]
    );
    files
        .remove("/m/made", RemoveOptions::default())
        .await
        .unwrap();
    assert_eq!(keys(mounted).await, ["copy/", "full/a", "incoming/"]);
}
