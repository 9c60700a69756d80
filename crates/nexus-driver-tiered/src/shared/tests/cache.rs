use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use super::*;

mod contract {
    use super::*;

    nexus_testkit::object_store_contract!({
        let parts = with_cache().0;
        let (store, driver) = parts.open().await.unwrap();
        (store, (parts, driver))
    });
}

pub(super) fn config(disk: Arc<TempDir>) -> DiskCacheConfig {
    DiskCacheConfig {
        folder: disk.path().join("cache"),
        bytes_max: 1 << 20,
        has_room: Box::new(move || !disk.path().join("full").exists()),
    }
}

fn with_cache() -> (Parts, Arc<TempDir>) {
    let disk = Arc::new(TempDir::new().unwrap());
    (
        Parts {
            cache: Some(disk.clone()),
            ..Parts::new()
        },
        disk,
    )
}

fn files(disk: &TempDir) -> Vec<PathBuf> {
    let entries = fs::read_dir(disk.path().join("cache"))
        .into_iter()
        .flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

async fn write_and_read(store: &Store, name: &str) {
    put(store, name, "secret").await;
    assert_eq!(read(store, name).await.unwrap(), "secret");
}

#[tokio::test]
async fn a_damaged_copy_is_replaced_and_a_copy_does_not_hide_a_lost_object() {
    let (parts, disk) = with_cache();
    let store = parts.leader();
    write_and_read(&store, "a").await;
    let mut bytes = fs::read(&files(&disk)[0]).unwrap();
    assert!(!bytes.starts_with(b"secret"));
    bytes[0] ^= 1;
    fs::write(&files(&disk)[0], bytes).unwrap();
    assert_eq!(read(&store, "a").await.unwrap(), "secret");

    let object = key(&names(&parts.far, "blobs/").await[0]);
    assert!(parts.far.delete(&object).await.unwrap());
    assert_eq!(read(&store, "a").await.unwrap(), "secret");
    let lost = store.get_uncached(&key("a")).await.err().unwrap();
    assert_eq!(lost.kind(), Kind::NotFound);
}

#[tokio::test]
async fn only_a_node_that_sees_deletions_has_copies() {
    let (parts, disk) = with_cache();
    let (store, zone) = parts.zone("", false);
    let _node = zone.bucket.clone();
    write_and_read(&store, "a").await;
    assert!(store.delete(&key("a")).await.unwrap());
    assert!(files(&disk).is_empty());

    write_and_read(&store, "b").await;
    drop((store, zone));
    while !files(&disk).is_empty() {
        tokio::task::yield_now().await;
    }
    let follower = parts.zone("", true).0;
    assert_eq!(read(&follower, "b").await.unwrap(), "secret");
    assert!(files(&disk).is_empty());
}

#[tokio::test]
async fn the_cache_keeps_to_its_size_and_gives_way_on_a_full_disk() {
    let (parts, disk) = with_cache();
    let store = parts.leader();
    for number in 0..40 {
        write_and_read(&store, &number.to_string()).await;
    }
    assert!((8..=16).contains(&files(&disk).len()));
    fs::write(disk.path().join("full"), "").unwrap();
    write_and_read(&store, "last").await;
    assert!(files(&disk).is_empty());
}
