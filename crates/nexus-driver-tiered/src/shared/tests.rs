use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_kernel::{Blob, ByteStream, Freshness, KeyRange, PutOptions, PutOutcome, Scan, Txn};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_testkit::metastore::{self, FaultyMetastore};
use nexus_testkit::object_store::{
    Faults, FaultyObjectStore, IF_ABSENT, Layer, Layered, OVERWRITE, Store, assert_missing, body,
    key, names, put, read,
};
use tokio::sync::Notify;

use super::*;
use crate::{TieredConfig, TieredStore};

mod contract {
    use super::*;

    nexus_testkit::object_store_contract!({
        let parts = Parts::new();
        let (store, driver) = parts.open().await.unwrap();
        (store, (parts, driver))
    });
}

/// What one node sees.
#[derive(Clone)]
struct Parts {
    rows: Arc<dyn Metastore>,
    old: Store,
    far: Store,
    location: &'static str,
    adopt: bool,
}

fn memory() -> Store {
    Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)))
}

impl Parts {
    fn new() -> Self {
        Self {
            rows: Arc::new(MemoryMetastore::new()),
            old: memory(),
            far: memory(),
            location: "s3://bucket/p",
            adopt: false,
        }
    }

    fn through(&self, far: Store) -> Self {
        Self {
            far,
            ..self.clone()
        }
    }

    fn bucket(&self) -> Arc<SharedBucket> {
        let far = self.far.clone();
        SharedBucket::new(SharedConfig {
            location: self.location.into(),
            connect: Box::new(move || std::future::ready(Ok(far.clone())).boxed()),
            adopt: self.adopt,
            keep_adopted: true,
            raise_format: |_| async { Ok(Some(Op::Put("format".into(), "new".into()))) }.boxed(),
            is_intact: |_, bytes| bytes != b"damaged",
            clock: Arc::new(SystemClock),
            entropy: Arc::new(SystemEntropy),
        })
    }

    async fn open(&self) -> Result<(Store, Arc<dyn Managed>)> {
        self.bucket()
            .open("", &self.rows, self.old.clone(), false)
            .await
    }

    async fn assert_refused(&self, reason: &str) {
        let error = self.open().await.err().unwrap();
        assert!(error.message().contains(reason), "{error}");
    }

    /// Opens a zone without its background task.
    fn zone(&self, id: &str, is_read_only: bool) -> (Store, Arc<Zone>) {
        let zone = Arc::new(
            self.bucket()
                .zone(id, &self.rows, self.old.clone(), is_read_only),
        );
        (Arc::new(SharedStore(zone.clone())), zone)
    }

    fn leader(&self) -> Store {
        self.zone("", false).0
    }

    async fn blobs(&self) -> usize {
        names(&self.far, "blobs/").await.len()
    }

    async fn with_rows(&self, ops: Vec<Op>) -> Self {
        let rows = Arc::new(MemoryMetastore::new());
        let _ = rows
            .commit(Txn {
                ops,
                ..Txn::default()
            })
            .await
            .unwrap();
        Self {
            rows,
            ..self.clone()
        }
    }

    async fn with_copied_rows(&self) -> Self {
        let scan = Scan::forward(KeyRange::prefix(&b"\xffbucket/"[..]), 1_000);
        let rows = self
            .rows
            .scan(scan, Freshness::Local)
            .await
            .unwrap()
            .entries;
        let ops = rows
            .into_iter()
            .map(|row| Op::Put(row.key, row.value.bytes));
        self.with_rows(ops.collect()).await
    }
}

/// Holds the deletes of blobs before they arrive, and the responses to their uploads.
struct Held {
    below: Store,
    reached: Notify,
    released: Notify,
}

impl Held {
    fn leader(parts: &Parts) -> (Arc<Layered<Self>>, Store) {
        let held = Arc::new(Layered(Self {
            below: parts.far.clone(),
            reached: Notify::new(),
            released: Notify::new(),
        }));
        (held.clone(), parts.through(held).leader())
    }

    async fn hold(&self, key: &ObjectKey) {
        if key.as_str().starts_with("blobs/") {
            self.reached.notify_one();
            self.released.notified().await;
        }
    }

    async fn meanwhile(&self, work: impl Future<Output = ()>) {
        self.reached.notified().await;
        work.await;
        self.released.notify_one();
    }
}

#[async_trait]
impl Layer for Held {
    fn below(&self) -> &Store {
        &self.below
    }

    async fn put(&self, key: &ObjectKey, body: ByteStream, how: PutOptions) -> Result<PutOutcome> {
        let outcome = self.below.put(key, body, how).await;
        self.hold(key).await;
        outcome
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        self.hold(key).await;
        self.below.delete(key).await
    }
}

#[tokio::test]
async fn a_deposed_leader_changes_nothing_even_if_its_record_remains() {
    let parts = Parts::new();
    let (deposed, new) = (parts.leader(), parts.leader());
    put(&deposed, "a", "one").await;
    let record = names(&parts.far, "writers/").await.remove(0);
    put(&new, "b", "two").await;
    for _ in 0..2 {
        deposed.delete(&key("a")).await.unwrap_err();
        deposed
            .put(&key("b"), body("late"), OVERWRITE)
            .await
            .unwrap_err();
        deposed.scrub().await.unwrap_err();
        put(&parts.far, &record, "").await;
    }
    new.scrub().await.unwrap();
    assert_eq!(read(&new, "a").await.unwrap(), "one");
    assert_eq!(read(&new, "b").await.unwrap(), "two");
    assert_eq!(parts.blobs().await, 2);
}

#[tokio::test]
async fn a_late_delete_misses_the_blob_that_the_next_leader_stored_again() {
    let (parts, a) = (Parts::new(), key("a"));
    put(&parts.leader(), "a", "same").await;
    let ((held, deposed), new) = (Held::leader(&parts), parts.leader());
    let again = async { _ = new.put(&a, body("same"), IF_ABSENT).await.unwrap() };
    tokio::join!(deposed.delete(&a), held.meanwhile(again))
        .0
        .unwrap();
    assert_eq!(read(&new, "a").await.unwrap(), "same");
}

#[tokio::test]
async fn a_sweep_keeps_its_own_pending_upload_and_fails_that_of_a_deposed_leader() {
    for is_deposed in [false, true] {
        let (parts, a) = (Parts::new(), key("a"));
        let (held, store) = Held::leader(&parts);
        let sweeper = if is_deposed {
            parts.leader()
        } else {
            store.clone()
        };
        let sweep = held.meanwhile(async { _ = sweeper.scrub().await.unwrap() });
        let (stored, ()) = tokio::join!(store.put(&a, body("one"), OVERWRITE), sweep);
        assert_eq!(stored.is_err(), is_deposed);
        assert_eq!(read(&sweeper, "a").await.is_err(), is_deposed);
        assert_eq!(parts.blobs().await, usize::from(!is_deposed));
    }
}

#[tokio::test]
async fn lost_and_late_commits_lose_no_blob_and_leave_no_orphan() {
    let faults = metastore::Faults {
        before_per_mille: 20,
        after_per_mille: 100,
        late_per_mille: 100,
    };
    for seed in 0..20 {
        let parts = Parts::new();
        let reader = parts.zone("", true).0;
        let rows = Arc::new(FaultyMetastore::new(parts.rows.clone(), seed, faults));
        let faulty = Parts {
            rows,
            ..parts.clone()
        };
        let store = faulty.leader();
        for step in 0..60 {
            let name = (step % 4).to_string();
            drop(store.delete(&key(&name)).await);
            let stored = store.put(&key(&name), body("text"), IF_ABSENT).await;
            drop(store.scrub().await);
            if stored.is_ok() {
                assert!(read(&reader, &name).await.is_ok(), "seed {seed}");
            }
        }
        parts.leader().scrub().await.unwrap();
        assert_eq!(
            parts.blobs().await,
            names(&reader, "").await.len(),
            "seed {seed}"
        );
    }
}

#[tokio::test]
async fn old_blobs_move_unless_they_are_damaged_and_a_follower_reads_them_throughout() {
    let parts = Parts::new();
    put(&parts.old, "a", "one").await;
    put(&parts.old, "b", "damaged").await;
    let ((store, zone), (follower, _)) = (parts.zone("", false), parts.zone("", true));
    assert_eq!(read(&follower, "a").await.unwrap(), "one");
    background::move_all(&zone).await.unwrap();
    assert_eq!(read(&follower, "a").await.unwrap(), "one");
    assert_eq!(names(&parts.old, "").await, ["b"]);
    assert_eq!(names(&store, "").await, ["a", "b"]);
    assert!(zone.index.get(b"format").await.unwrap().is_some());

    store.put(&key("b"), body("two"), IF_ABSENT).await.unwrap();
    assert_eq!(read(&follower, "b").await.unwrap(), "two");
    assert_missing(&parts.old, "b").await;
    follower.delete(&key("a")).await.unwrap_err();
}

#[tokio::test]
async fn old_copies_that_return_after_the_move_are_deleted_or_moved_again() {
    let parts = Parts::new();
    let (store, zone) = parts.zone("", false);
    background::move_all(&zone).await.unwrap();
    for name in ["erased", "kept"] {
        put(&store, name, "text").await;
        put(&parts.old, name, "text").await;
    }
    store.delete(&key("erased")).await.unwrap();
    assert_missing(&store, "erased").await;
    background::move_all(&zone).await.unwrap();
    assert_eq!(names(&store, "").await, ["kept"]);
    assert_missing(&parts.old, "kept").await;
}

#[tokio::test]
async fn an_old_blob_stays_if_the_bucket_returns_other_bytes() {
    struct Truncating(Store);
    #[async_trait]
    impl Layer for Truncating {
        fn below(&self) -> &Store {
            &self.0
        }

        async fn get(&self, key: &ObjectKey, _: Option<std::ops::Range<u64>>) -> Result<Blob> {
            self.0
                .get(key, key.as_str().starts_with("blobs/").then_some(0..1))
                .await
        }
    }
    let parts = Parts::new().through(Arc::new(Layered(Truncating(memory()))));
    put(&parts.old, "a", "one").await;
    let (store, zone) = parts.zone("", false);
    background::move_all(&zone).await.unwrap_err();
    assert_eq!(read(&store, "a").await.unwrap(), "one");
}

#[tokio::test]
async fn a_prefix_has_one_owner_even_with_adoption() {
    let single = async |far: Store| {
        let config = TieredConfig {
            adopt: true,
            ..TieredConfig::default()
        };
        let world = (Arc::new(SystemClock) as _, &SystemEntropy as _);
        TieredStore::open(
            memory(),
            far,
            Arc::new(MemoryMetastore::new()),
            config,
            world,
        )
        .await
    };
    let (mut first, mut second) = (Parts::new(), Parts::new());
    second.adopt = true;
    first.open().await.unwrap();
    second
        .through(first.far.clone())
        .assert_refused("another cluster")
        .await;
    let refusal = single(first.far.clone()).await.err().unwrap();
    assert!(refusal.message().contains("cluster"), "{refusal}");
    single(second.far.clone()).await.unwrap();
    second.assert_refused("single node").await;
    second.through(memory()).open().await.unwrap();

    first
        .through(memory())
        .assert_refused("none of the data")
        .await;
    first.location = "s3://bucket/other";
    first.assert_refused("another bucket").await;
    first.adopt = true;
    first.open().await.unwrap();
}

#[tokio::test]
async fn metadata_that_is_behind_the_bucket_is_refused_until_it_adopts() {
    let parts = Parts::new();
    let original = parts.leader();
    put(&original, "a", "one").await;
    let mut copy = parts.with_copied_rows().await;
    original.delete(&key("a")).await.unwrap();
    put(&original, "b", "two").await;
    copy.assert_refused("has lost commits").await;

    copy.adopt = true;
    let adopter = copy.leader();
    adopter
        .put(&key("a"), body("one"), IF_ABSENT)
        .await
        .unwrap();
    assert_eq!(read(&adopter, "a").await.unwrap(), "one");
    assert!(
        adopter
            .scrub()
            .await
            .unwrap()
            .concat()
            .contains("protected")
    );
    original.delete(&key("b")).await.unwrap_err();
    assert_eq!(read(&original, "b").await.unwrap(), "two");
    parts.assert_refused("is a copy").await;
}

#[tokio::test]
async fn only_a_zone_that_already_uses_the_bucket_opens_during_an_outage() {
    let away = Faults {
        before_per_mille: 1000,
        ..Faults::OFF
    };
    let far = Arc::new(FaultyObjectStore::new(memory(), 1, away));
    let parts = Parts::new().through(far.clone());
    parts.assert_refused("reachable").await;
    far.set_faults(Faults::OFF);
    parts.open().await.unwrap();
    far.set_faults(away);
    let (store, _driver) = parts.open().await.unwrap();
    let failed = store.put(&key("a"), body("one"), OVERWRITE).await;
    assert_eq!(failed.unwrap_err().kind(), Kind::Unavailable);
    far.set_faults(Faults::OFF);
    assert_missing(&store, "a").await;
    put(&store, "a", "one").await;
}

#[tokio::test]
async fn an_upload_into_a_destroyed_zone_is_swept() {
    let root = Parts::new();
    let [gone, kept] = [(); 2].map(|()| Parts::new().through(root.far.clone()));
    let (late, other) = (gone.zone("a", false).0, kept.zone("a-b", false).0);
    put(&late, "k", "one").await;
    put(&other, "k", "two").await;
    root.bucket().erase("").await.unwrap_err();
    root.bucket().erase("a").await.unwrap();
    late.put(&key("k"), body("late"), OVERWRITE)
        .await
        .unwrap_err();
    assert_eq!(names(&root.far, "zones/a/").await.len(), 1);
    let zone = root.zone("", false).1;
    zone.epoch().await.unwrap();
    zone.sweep_if_due().await.unwrap();
    assert!(names(&root.far, "zones/a/").await.is_empty());
    assert_eq!(read(&other, "k").await.unwrap(), "two");
}

#[tokio::test]
async fn the_sample_of_format_1_is_read_and_swept() {
    type Texts = std::collections::BTreeMap<String, String>;
    #[derive(serde::Deserialize)]
    struct Sample {
        rows: Texts,
        objects: Texts,
    }
    let sample = include_str!("../../../../tests/samples/shared-bucket-format-1.json");
    let sample: Sample = serde_json::from_str(sample).unwrap();
    let row = |(key, value): (String, String)| {
        Op::Put(
            Bytes::from([&b"\xff"[..], key.as_bytes()].concat()),
            value.into(),
        )
    };
    let parts = Parts::new()
        .with_rows(sample.rows.into_iter().map(row).collect())
        .await;
    for (name, text) in sample.objects {
        put(&parts.far, &name, text).await;
    }
    let (store, zone) = parts.zone("", false);
    zone.sweep_if_due().await.unwrap();
    assert_eq!(read(&store, "b/sample").await.unwrap(), "this is a blob");
    assert_eq!(parts.blobs().await, 1);
}
