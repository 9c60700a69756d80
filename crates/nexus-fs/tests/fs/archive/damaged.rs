//! Tests exporting zones whose contents are damaged or missing.

use nexus_fs::{MoveOptions, RemoveOptions};
use nexus_kernel::{ObjectKey, PutOptions};

use super::*;

async fn blobs(stores: &Stores) -> Vec<ObjectKey> {
    let listed = stores.objects.list("b/", None, 1_000).await.unwrap();
    listed.objects.into_iter().map(|blob| blob.key).collect()
}

/// Returns the number of blobs that an archive lacks, and the files that it lists as affected.
async fn damage_in(archive: &[u8]) -> (usize, Vec<String>) {
    let mut reader = Reader::begin(archive).await.unwrap();
    let (mut missing, mut files) = (0, Vec::new());
    while reader.next().await.unwrap().is_some() {
        missing += reader.missing().len();
        files.extend(reader.damaged_files().iter().map(ToString::to_string));
    }
    files.sort();
    (missing, files)
}

#[tokio::test]
async fn damaged_contents_are_named_by_path_and_version_and_the_rest_is_exported() {
    let stores = memory_stores();
    let zone = open(&stores).await;
    let files = system(&zone);
    put(&files, "/old/small", "sound").await;
    write(&files, "/old/replaced", noise(1, 20_000)).await;
    write(&files, "/old/removed", noise(2, 20_000)).await;
    write(&files, "/twin", noise(2, 20_000)).await;
    write(&files, "/chunks", noise(3, 6_000_000)).await;
    let damaged = blobs(&stores).await;
    write(&files, "/old/replaced", noise(4, 20_000)).await;
    let removed = files.remove("/old/removed", RemoveOptions::default());
    removed.await.unwrap();
    for (from, to) in [("/old", "/new"), ("/chunks", "/moved")] {
        let moved = files.rename(from, to, MoveOptions::default());
        moved.await.unwrap();
    }
    stores.objects.delete(&damaged[0]).await.unwrap();
    for blob in &damaged[1..] {
        let rotten = Box::pin(stream::iter([Ok(noise(9, 100))]));
        let stored = stores.objects.put(blob, rotten, PutOptions::default());
        stored.await.unwrap();
    }
    drop((files, zone));

    let zone = open(&stores).await;
    let archive = export(&system(&zone)).await;
    let expected = [
        "/moved, version 1",
        "/new/removed, version 1 (only in history)",
        "/new/replaced, version 1 (only in history)",
        "/twin, version 1",
    ];
    let (missing, listed) = damage_in(&archive).await;
    assert_eq!(missing, damaged.len());
    assert_eq!(listed, expected);

    let copy = import(&memory_stores(), &archive).await;
    for zone in [&zone, &copy] {
        let files = system(zone);
        let mut found = problems(&files).await;
        found.sort();
        let named = found.iter().map(|line| line.split_once(':').unwrap().0);
        assert_eq!(named.collect::<Vec<_>>(), expected);
        let lost = files.read("/twin", At::Latest).await.unwrap_err();
        assert_eq!(lost.kind(), Kind::Corrupt);
        files.read("/new/replaced", At::Latest).await.unwrap();
    }
    let again = export(&system(&copy)).await;
    assert_eq!(damage_in(&again).await, (missing, listed));
}
