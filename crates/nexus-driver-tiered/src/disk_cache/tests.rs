use nexus_driver_memory::MemoryObjectStore;
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_testkit::object_store::{Store, assert_missing, key, put, read};
use tempfile::TempDir;

use super::*;

mod contract {
    use super::*;

    nexus_testkit::object_store_contract!({
        let (cache, disk) = cache();
        (cache.over(bucket()), disk)
    });
}

fn bucket() -> Store {
    Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)))
}

fn cache() -> (Arc<DiskCache>, TempDir) {
    let disk = TempDir::new().unwrap();
    let full = disk.path().join("full");
    let config = DiskCacheConfig {
        folder: disk.path().join("cache"),
        bytes_max: 1 << 20,
        has_room: Box::new(move || !full.exists()),
        is_intact: |_, bytes| bytes != b"damaged",
    };
    (DiskCache::new(config, Arc::new(SystemEntropy)), disk)
}

fn files(disk: &TempDir) -> Vec<PathBuf> {
    let entries = fs::read_dir(disk.path().join("cache"))
        .into_iter()
        .flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

async fn write_and_read(cache: &DiskCache, store: &Store, name: &str) {
    put(store, name, "secret").await;
    assert_eq!(read(store, name).await.unwrap(), "secret");
    is_kept(cache, store, name).await;
}

/// Waits for the write in the background.
async fn is_kept(cache: &DiskCache, store: &Store, name: &str) -> bool {
    drop(cache.writers.acquire_many(WRITERS_MAX as u32).await);
    store.get_uncached(&key(name)).await.unwrap().is_some()
}

#[tokio::test]
async fn a_damaged_or_outdated_copy_is_not_served() {
    let ((cache, disk), bucket) = (cache(), bucket());
    let store = cache.over(bucket.clone());
    write_and_read(&cache, &store, "a").await;
    let mut bytes = fs::read(&files(&disk)[0]).unwrap();
    assert!(!bytes.starts_with(b"secret"));
    bytes[0] ^= 1;
    fs::write(&files(&disk)[0], bytes).unwrap();
    assert_eq!(read(&store, "a").await.unwrap(), "secret");

    assert_eq!(read(&store, "a").await.unwrap(), "secret");
    assert_eq!(cache.hits.load(Ordering::Relaxed), 1);
    assert!(is_kept(&cache, &store, "a").await);

    put(&bucket, "a", "public").await;
    assert_eq!(read(&store, "a").await.unwrap(), "public");
    assert!(bucket.delete(&key("a")).await.unwrap());
    assert_missing(&store, "a").await;
}

#[tokio::test]
async fn a_copy_ends_with_its_blob_and_with_its_layer() {
    let (cache, disk) = cache();
    let store = cache.over(bucket());
    write_and_read(&cache, &store, "a").await;
    assert_missing(&cache.over(bucket()), "a").await;
    assert!(store.delete(&key("a")).await.unwrap());
    assert!(files(&disk).is_empty());

    write_and_read(&cache, &store, "b").await;
    drop(store);
    while !files(&disk).is_empty() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_read_that_overlaps_a_deletion_leaves_no_copy() {
    let (cache, disk) = cache();
    let (store, name) = (cache.over(bucket()), key("a"));
    put(&store, "a", "secret").await;
    let (read, deleted) = tokio::join!(biased; read(&store, "a"), store.delete(&name));
    assert!(read.is_ok() && deleted.unwrap());
    assert_missing(&store, "a").await;
    assert!(!is_kept(&cache, &store, "a").await && files(&disk).is_empty());
}

#[tokio::test]
async fn a_damaged_object_is_downloaded_again() {
    let (cache, _disk) = cache();
    let store = cache.over(bucket());
    put(&store, "a", "damaged").await;
    assert_eq!(read(&store, "a").await.unwrap(), "damaged");
    assert_eq!(read(&store, "a").await.unwrap(), "damaged");
    assert_eq!(cache.hits.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn the_cache_keeps_to_its_size_and_gives_way_on_a_full_disk() {
    let (cache, disk) = cache();
    let store = cache.over(bucket());
    for number in 0..40 {
        write_and_read(&cache, &store, &number.to_string()).await;
    }
    assert!((8..=16).contains(&files(&disk).len()));
    fs::write(disk.path().join("full"), "").unwrap();
    write_and_read(&cache, &store, "last").await;
    assert!(files(&disk).is_empty());
}
