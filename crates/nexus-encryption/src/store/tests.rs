use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_driver_memory::MemoryObjectStore;
use nexus_kernel::{ByteStream, Kind, ObjectKey, PutMode, PutOptions, PutOutcome, Result};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_testkit::object_store::{
    Layer, Layered, OVERWRITE, Store, collect, key, names, pattern, put, read,
};

use super::cipher::{Key, PLAIN, STORED};
use super::data_key::KEY;
use super::{EncryptedStore, EncryptionConfig, HASHED, check_not_encrypted};

nexus_testkit::object_store_contract!((without_folder(memory()), ()));

fn memory() -> Store {
    Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)))
}

/// Returns a store that has room for the longest keys of the contract.
fn without_folder(bucket: Store) -> Store {
    Arc::new(EncryptedStore {
        bucket,
        folder: String::new(),
        key: Key([7; 32]),
        monitor: None,
        entropy: Arc::new(SystemEntropy),
    })
}

async fn open(bucket: &Store, masters: &[u8], may_write: bool) -> Result<Store> {
    let config = EncryptionConfig {
        masters: masters.iter().map(|n| (n.to_string(), [*n; 32])).collect(),
        may_write,
        entropy: Arc::new(SystemEntropy),
    };
    Ok(Arc::new(
        EncryptedStore::open(bucket.clone(), "", config).await?,
    ))
}

async fn assert_refused(bucket: &Store, masters: &[u8], reason: &str) {
    let state = || async { (names(bucket, "").await, read(bucket, KEY).await.ok()) };
    let before = state().await;
    let error = open(bucket, masters, true).await.err().unwrap();
    assert!(error.message().contains(reason), "{error}");
    assert!(matches!(error.kind(), Kind::Conflict | Kind::Unsupported));
    assert_eq!(state().await, before);
}

#[tokio::test]
async fn ranges_around_the_ends_of_segments_select_their_bytes() {
    let store = without_folder(memory());
    let edges = [0, 1, PLAIN - 1, PLAIN, PLAIN + 1, 2 * PLAIN, 2 * PLAIN + 1];
    for size in edges {
        let bytes = pattern(1, size as usize);
        put(&store, "k", bytes.clone()).await;
        for start in edges.into_iter().filter(|start| *start <= size) {
            for end in edges.into_iter().filter(|end| *end >= start) {
                let blob = store.get(&key("k"), Some(start..end)).await.unwrap();
                let expected = bytes.slice(start as usize..end.min(size) as usize);
                let found = collect(blob.body).await.unwrap();
                assert!(found == expected, "{start}..{end} of {size}");
            }
        }
    }
}

/// An encrypted object that was changed, truncated, reordered or swapped is reported as damaged.
#[tokio::test]
async fn every_change_to_an_object_is_detected() {
    let (bucket, full) = (memory(), STORED as usize);
    let (store, mut stored) = (without_folder(bucket.clone()), Vec::new());
    for name in ["other", "k", "k"] {
        put(&store, name, pattern(1, 2 * PLAIN as usize + 100)).await;
        stored.push(read(&bucket, name).await.unwrap().to_vec());
    }
    let (earlier, good) = (&stored[1], &stored[2]);
    let mut changed = vec![
        stored[0].clone(),
        [&good[..full], &earlier[full..]].concat(),
        [&good[full..2 * full], &good[..full], &good[2 * full..]].concat(),
        [&good[..full], &good[2 * full..]].concat(),
        [&good[..], &good[..1]].concat(),
    ];
    for at in [
        0,
        31,
        48,
        full - 1,
        full,
        full + 48,
        2 * full,
        good.len() - 1,
    ] {
        let mut flipped = good.clone();
        flipped[at] ^= 1;
        changed.extend([flipped, good[..at].to_vec()]);
    }
    for (case, bytes) in changed.into_iter().enumerate() {
        put(&bucket, "k", bytes).await;
        let kind = read(&store, "k").await.err().map(|error| error.kind());
        assert_eq!(kind, Some(Kind::Corrupt), "case {case}");
    }
}

#[tokio::test]
async fn hashes_in_names_are_hidden_and_listed_page_by_page() {
    let bucket = memory();
    let store = without_folder(bucket.clone());
    let all = Vec::from_iter((0..9).map(|n| format!("{HASHED}hash-{n}")));
    for (n, name) in all.iter().enumerate() {
        put(&store, name, "x").await;
        put(&bucket, &format!("{HASHED}{n}-foreign"), "x").await;
    }
    assert!(!names(&bucket, "").await.concat().contains("hash"));
    let (mut listed, mut more) = (Vec::<ObjectKey>::new(), true);
    while more {
        let page = store.list(HASHED, listed.last(), 1).await.unwrap();
        listed.extend(page.objects.into_iter().map(|object| object.key));
        more = page.more;
    }
    listed.sort();
    assert_eq!(Vec::from_iter(listed.iter().map(ToString::to_string)), all);
}

#[tokio::test]
async fn only_a_writer_creates_the_data_key_or_changes_its_master_key() {
    let bucket = memory();
    open(&bucket, &[1], false).await.unwrap();
    assert!(names(&bucket, "").await.is_empty());
    put(&open(&bucket, &[1], true).await.unwrap(), "k", "text").await;
    open(&bucket, &[2, 1], false).await.unwrap();
    assert_refused(&bucket, &[2], "lacks the master key").await;
    open(&bucket, &[2, 1], true).await.unwrap();
    assert_refused(&bucket, &[1], "lacks the master key").await;
    let store = open(&bucket, &[2], false).await.unwrap();
    assert_eq!(read(&store, "k").await.unwrap(), "text");
}

/// A prefix whose data key is unusable is refused, and is not changed.
#[tokio::test]
async fn an_unusable_data_key_is_never_replaced() {
    let (bucket, other) = (memory(), memory());
    put(&open(&bucket, &[1], true).await.unwrap(), "k", "text").await;
    open(&other, &[1], true).await.unwrap();
    for (object, reason) in [
        (read(&other, KEY).await.unwrap(), "another prefix"),
        (r#"{"format":2}"#.into(), "newer version"),
        (r#"{"format":1,"master":"1","key":"00"}"#.into(), "damaged"),
        ("".into(), "damaged"),
    ] {
        put(&bucket, KEY, object).await;
        assert_refused(&bucket, &[1], reason).await;
    }
    bucket.delete(&key(KEY)).await.unwrap();
    assert_refused(&bucket, &[1], "is missing").await;
    check_not_encrypted(&*bucket).await.unwrap_err();
    // A version without encryption refuses a prefix with this mark.
    let mark = read(&bucket, "nexus-store").await.unwrap();
    assert!(mark.starts_with(b"Nexus shared bucket 1: "));
}

#[tokio::test(start_paused = true)]
async fn an_open_store_puts_back_a_deleted_data_key_and_reports_a_damaged_one() {
    let bucket = memory();
    let store = open(&bucket, &[1], true).await.unwrap();
    put(&store, "k", "text").await;
    bucket.delete(&key(KEY)).await.unwrap();
    store.sync().await.unwrap();
    assert!(bucket.delete(&key(KEY)).await.unwrap());
    tokio::time::sleep(Duration::from_secs(90)).await;
    let rotated = open(&bucket, &[2, 1], true).await.unwrap();
    assert_eq!(read(&rotated, "k").await.unwrap(), "text");
    store.sync().await.unwrap();
    put(&bucket, KEY, "damage").await;
    store.sync().await.unwrap_err();
}

/// A server without conditional writes, on which a put takes this many milliseconds.
struct Unconditional(Store, u64);

#[async_trait]
impl Layer for Unconditional {
    fn below(&self) -> &Store {
        &self.0
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        if options.mode == PutMode::IfAbsent && self.0.head(key).await.is_ok() {
            return Ok(PutOutcome::AlreadyExists);
        }
        tokio::time::sleep(Duration::from_millis(self.1)).await;
        self.0.put(key, body, OVERWRITE).await
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_start_together_agree_on_a_key_without_conditional_writes() {
    let bucket = memory();
    let starts = (10..18).map(|delay| {
        let slow: Store = Arc::new(Layered(Unconditional(bucket.clone(), delay)));
        async move {
            let store = open(&slow, &[1], true).await.unwrap();
            put(&store, &delay.to_string(), "text").await;
        }
    });
    futures::future::join_all(starts).await;
    let store = open(&bucket, &[1], false).await.unwrap();
    assert_eq!(names(&store, "").await.len(), 8);
}
