use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_kernel::{Durability, Kind, ObjectStore, Outcome, PutMode, PutOptions};
use nexus_service_api::{SystemClock, SystemEntropy};
use nexus_testkit::object_store::{
    Faults, FaultyObjectStore, assert_missing, body, key, pattern, read,
};

use tokio::time::Instant;

use crate::{Acknowledge, TieredConfig, TieredStore};

mod late;
mod owner;

mod near {
    use super::*;
    nexus_testkit::object_store_contract!(fresh(Acknowledge::Near).await);
}

mod far {
    use super::*;
    nexus_testkit::object_store_contract!(fresh(Acknowledge::Far).await);
}

async fn fresh(acknowledge: Acknowledge) -> (Arc<dyn ObjectStore>, ()) {
    (Arc::new(Parts::new().open(config(acknowledge)).await), ())
}

fn config(acknowledge: Acknowledge) -> TieredConfig {
    TieredConfig {
        acknowledge,
        ..TieredConfig::default()
    }
}

/// The underlying stores, which outlive the tiered store.
struct Parts {
    near: Arc<MemoryObjectStore>,
    far: Arc<MemoryObjectStore>,
    /// The connection to the remote store, with fault injection.
    way: Arc<FaultyObjectStore>,
    rows: Arc<MemoryMetastore>,
}

const AWAY: Faults = Faults {
    before_per_mille: 1000,
    ..Faults::OFF
};

impl Parts {
    fn new() -> Self {
        let store = || Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)));
        let far = store();
        Self {
            near: store(),
            way: Arc::new(FaultyObjectStore::new(far.clone(), 1, Faults::OFF)),
            far,
            rows: Arc::new(MemoryMetastore::new()),
        }
    }

    async fn open(&self, config: TieredConfig) -> TieredStore {
        let opened = self.try_open(config).await;
        opened.expect("these stores are its own")
    }

    async fn try_open(&self, config: TieredConfig) -> nexus_kernel::Result<TieredStore> {
        let world = (Arc::new(SystemClock) as _, &SystemEntropy as _);
        let (near, far, rows) = (self.near.clone(), self.way.clone(), self.rows.clone());
        TieredStore::open(near, far, rows, config, world).await
    }
}

const BLOBS: u8 = 40;
const BLOB_BYTES: usize = 5_000;

async fn put(store: &TieredStore, number: u8) -> nexus_kernel::Result<()> {
    let options = PutOptions {
        mode: PutMode::IfAbsent,
        durability: Durability::Sync,
    };
    let (key, content) = (key(&number.to_string()), pattern(number, BLOB_BYTES));
    store.put(&key, body(content), options).await.map(drop)
}

async fn until_uploaded(store: &TieredStore) {
    while store.stats().waiting_blobs > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn put_all(store: &TieredStore) {
    let puts = (0..BLOBS).map(|number| put(store, number));
    for put in join_all(puts).await {
        put.expect("both stores are there");
    }
}

async fn assert_all(store: TieredStore) -> Arc<dyn ObjectStore> {
    let store: Arc<dyn ObjectStore> = Arc::new(store);
    for number in 0..BLOBS {
        let bytes = read(&store, &number.to_string()).await;
        assert_eq!(bytes.expect("it was stored"), pattern(number, BLOB_BYTES));
    }
    store
}

async fn bytes_in(store: &MemoryObjectStore) -> u64 {
    let page = store.list("", None, 10_000).await.expect("memory answers");
    page.objects.iter().map(|blob| blob.size).sum()
}

/// Many small blobs go to the far store in few objects.
#[tokio::test]
async fn blobs_of_many_writers_share_packs() {
    let store = Parts::new().open(config(Acknowledge::Far)).await;
    put_all(&store).await;
    let stats = store.stats();
    assert!(stats.packs <= u64::from(BLOBS) / 2, "{stats:?}");
    assert_eq!(stats.waiting_blobs, 0);
}

/// What the far store acknowledged is there without the machine that stored it.
#[tokio::test]
async fn another_machine_finds_what_the_far_store_has() {
    let parts = Parts::new();
    put_all(&parts.open(config(Acknowledge::Far)).await).await;
    let machine = Parts {
        far: parts.far.clone(),
        way: parts.way.clone(),
        ..Parts::new()
    };
    let refused = machine.try_open(config(Acknowledge::Far)).await;
    assert_eq!(
        refused.err().map(|error| error.kind()),
        Some(Kind::Conflict)
    );
    let adopting = TieredConfig {
        adopt: true,
        ..config(Acknowledge::Far)
    };
    assert_all(machine.open(adopting).await).await;
}

#[tokio::test]
async fn a_far_store_that_lost_everything_is_noticed() {
    let parts = Parts::new();
    put_all(&parts.open(config(Acknowledge::Far)).await).await;
    let emptied = Parts {
        near: parts.near,
        rows: parts.rows,
        ..Parts::new()
    };
    let refused = emptied.try_open(config(Acknowledge::Far)).await;
    assert_eq!(refused.err().map(|error| error.kind()), Some(Kind::Corrupt));
}

#[tokio::test]
async fn a_blob_of_a_pack_that_was_cut_short_is_damaged() {
    let parts = Parts::new();
    put_all(&parts.open(config(Acknowledge::Far)).await).await;
    for pack in parts.far.list("packs/", None, 100).await.unwrap().objects {
        let cut = parts.far.put(&pack.key, body("x"), PutOptions::default());
        cut.await.unwrap();
    }
    let uncached = Parts {
        near: Parts::new().near,
        ..parts
    };
    let store = uncached.open(config(Acknowledge::Far)).await;
    for number in 0..BLOBS {
        let read = store.get(&key(&number.to_string()), None).await;
        assert_eq!(read.err().map(|error| error.kind()), Some(Kind::Corrupt));
    }
}

/// While the far store is away, writes that this machine acknowledges go on, and so do reads of what
/// is nearby. It gets them when it is back, also after a restart.
#[tokio::test(start_paused = true)]
async fn what_is_acknowledged_nearby_waits_for_the_far_store() {
    let parts = Parts::new();
    let store = parts.open(config(Acknowledge::Near)).await;
    parts.way.set_faults(AWAY);
    put_all(&store).await;
    let store = assert_all(store).await;
    drop(store);
    assert_eq!(bytes_in(&parts.far).await, 32, "only whose it is");

    parts.way.heal();
    let store = parts.open(config(Acknowledge::Near)).await;
    until_uploaded(&store).await;
    assert!(bytes_in(&parts.far).await > u64::from(BLOBS) * BLOB_BYTES as u64);
    assert_all(store).await;
}

/// Uploads that nobody waits for make way for who writes, though not for long.
#[tokio::test(start_paused = true)]
async fn uploads_make_way_for_writers() {
    let store = Parts::new().open(config(Acknowledge::Near)).await;
    let begin = Instant::now();
    for number in 0..u8::MAX {
        put(&store, number).await.expect("the near store is there");
        tokio::time::sleep(Duration::from_millis(100)).await;
        if store.stats().packs > 0 {
            break;
        }
    }
    let TieredConfig { linger_max, .. } = TieredConfig::default();
    let waited = begin.elapsed();
    assert!(
        waited >= linger_max && waited < linger_max * 2,
        "{waited:?}"
    );
}

/// A write that the far store has to acknowledge fails in a stated time while that is away, and says
/// that it may still happen.
#[tokio::test(start_paused = true)]
async fn a_write_that_waits_for_the_far_store_fails_clearly() {
    let parts = Parts::new();
    let store = parts.open(config(Acknowledge::Far)).await;
    parts.way.set_faults(AWAY);
    let error = put(&store, 1).await.expect_err("nobody can acknowledge it");
    assert_eq!(
        (error.kind(), error.outcome()),
        (Kind::Unavailable, Outcome::Unknown)
    );
    parts.way.heal();
    put(&store, 1).await.expect("it is uploaded by now");
    assert_eq!(store.stats().packs, 1);
}

/// What is kept nearby stays within its bound, and the rest is read from afar.
#[tokio::test]
async fn what_is_kept_nearby_is_bounded() {
    let parts = Parts::new();
    let bound = 10 * BLOB_BYTES as u64;
    let config = TieredConfig {
        kept_bytes_max: bound,
        ..config(Acknowledge::Far)
    };
    let store = parts.open(config).await;
    put_all(&store).await;
    let store = assert_all(store).await;
    while bytes_in(&parts.near).await > bound {
        tokio::task::yield_now().await;
    }
    drop(store);
}

/// What was deleted leaves the far store, and what shared its packs stays.
#[tokio::test]
async fn packs_of_deleted_blobs_go() {
    let parts = Parts::new();
    let store = parts.open(config(Acknowledge::Far)).await;
    put_all(&store).await;
    let before = bytes_in(&parts.far).await;
    for number in 1..BLOBS {
        let deleted = store.delete(&key(&number.to_string())).await;
        assert!(deleted.expect("both stores are there"));
    }
    while bytes_in(&parts.far).await > before / 10 {
        store.core().sweep().await.expect("both stores are there");
        tokio::task::yield_now().await;
    }
    let store: Arc<dyn ObjectStore> = Arc::new(store);
    assert_eq!(
        read(&store, "0").await.expect("it stayed"),
        pattern(0, BLOB_BYTES)
    );
    assert_missing(&store, "1").await;
}
