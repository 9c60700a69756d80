//! Tests slow uploads to the remote store.

use std::fs::File;
use std::ops::Range;

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, ObjectKey, ObjectMeta, ObjectPage, PutOutcome, Result,
};
use nexus_store_api::Progress;
use tokio::sync::Semaphore;

use super::*;

/// A remote store that accepts packs but makes them visible only later, even if the caller has
/// stopped waiting.
struct Late {
    inner: Arc<MemoryObjectStore>,
    /// One permit for each put that may finish.
    ends: Arc<Semaphore>,
    begun: Semaphore,
    /// The number of seconds for which a put reports progress.
    moves_for: u32,
}

#[async_trait]
impl ObjectStore for Late {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    async fn put(
        &self,
        key: &ObjectKey,
        sent: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        if !key.as_str().starts_with(crate::pack::PREFIX) {
            return self.inner.put(key, sent, options).await;
        }
        let bytes = crate::reading::collect(sent).await?;
        for _ in 0..self.moves_for {
            tokio::time::sleep(Duration::from_secs(1)).await;
            Progress::current().moved();
        }
        let (inner, ends, key) = (self.inner.clone(), self.ends.clone(), key.clone());
        let stored = tokio::spawn(async move {
            ends.acquire().await.expect("it stays open").forget();
            inner.put(&key, body(bytes), options).await
        });
        self.begun.add_permits(1);
        stored.await.expect("memory does not panic")
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        self.inner.get(key, range).await
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        self.inner.head(key).await
    }

    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        self.inner.local_file(key).await
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        self.inner.delete(key).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        self.inner.list(prefix, after, limit).await
    }

    async fn copy(
        &self,
        from: &ObjectKey,
        to: &ObjectKey,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        self.inner.copy(from, to, options).await
    }

    async fn sync(&self) -> Result<()> {
        self.inner.sync().await
    }
}

/// A delete does not wait for an upload, and an upload that a bucket completes long after brings nothing
/// back.
#[tokio::test(start_paused = true)]
async fn a_late_upload_brings_nothing_back() {
    let parts = Parts::new();
    // Marks the place as its own.
    drop(parts.open(config(Acknowledge::Near)).await);
    let late = Arc::new(Late {
        inner: parts.far.clone(),
        ends: Arc::new(Semaphore::new(0)),
        begun: Semaphore::new(0),
        moves_for: 0,
    });
    let slow = Parts {
        way: Arc::new(FaultyObjectStore::new(late.clone(), 1, Faults::OFF)),
        ..parts
    };
    let store = slow.open(config(Acknowledge::Near)).await;
    put(&store, 1).await.expect("the near store is there");
    put(&store, 2).await.expect("the near store is there");
    late.begun.acquire().await.expect("it stays open").forget();
    let deleted = tokio::time::timeout(Duration::from_secs(1), store.delete(&key("1"))).await;
    let deleted = deleted.expect("the delete does not wait for the upload");
    assert!(deleted.expect("both stores are there"));
    store.core().index.sync().await.expect("memory answers");
    drop(store);

    // The next run deletes the other one, too, and ends before the bucket shows what the first had sent.
    let store = slow.open(config(Acknowledge::Near)).await;
    assert!(
        store
            .delete(&key("2"))
            .await
            .expect("both stores are there")
    );
    drop(store);
    late.ends.add_permits(10);
    while slow
        .far
        .list("packs/", None, 10)
        .await
        .expect("memory answers")
        .objects
        .is_empty()
    {
        tokio::task::yield_now().await;
    }

    let store = slow.open(config(Acknowledge::Near)).await;
    store.core().sweep().await.expect("both stores are there");
    let left = slow
        .far
        .list("packs/", None, 10)
        .await
        .expect("memory answers");
    assert!(left.objects.is_empty(), "{left:?}");
    let store: Arc<dyn ObjectStore> = Arc::new(store);
    assert_missing(&store, "1").await;
    assert_missing(&store, "2").await;
}

/// Where a power loss undid that a replaced content was removed from this machine, the next start removes
/// it. Later it could come back when what replaced it is deleted.
#[tokio::test(start_paused = true)]
async fn a_start_removes_what_was_replaced() {
    let parts = Parts::new();
    let name = key("a");
    let overwrite = PutOptions {
        mode: PutMode::Overwrite,
        durability: Durability::Sync,
    };
    let store = parts.open(config(Acknowledge::Near)).await;
    let stored = store.put(&name, body("earlier"), overwrite).await;
    stored.expect("the near store is there");
    until_uploaded(&store).await;
    let near = parts.near.list("", None, 10).await.expect("memory answers");
    let earlier = near.objects[0].key.clone();
    let stored = store.put(&name, body("later"), overwrite).await;
    stored.expect("the near store is there");
    drop(store);
    let undone = parts.near.put(&earlier, body("earlier"), overwrite).await;
    undone.expect("memory answers");

    let store: Arc<dyn ObjectStore> = Arc::new(parts.open(config(Acknowledge::Near)).await);
    let near = parts.near.list("", None, 10).await.expect("memory answers");
    assert_eq!(near.objects.len(), 1, "{near:?}");
    assert_eq!(read(&store, "a").await.expect("it is there"), "later");
}

/// A writer waits for as long as uploads make progress, and for a minute more.
#[tokio::test(start_paused = true)]
async fn a_writer_waits_for_a_slow_upload() {
    let parts = Parts::new();
    drop(parts.open(config(Acknowledge::Far)).await);
    let late = Arc::new(Late {
        inner: parts.far.clone(),
        ends: Arc::new(Semaphore::new(1000)),
        begun: Semaphore::new(0),
        moves_for: 300,
    });
    let slow = Parts {
        way: Arc::new(FaultyObjectStore::new(late.clone(), 1, Faults::OFF)),
        ..parts
    };
    let store = slow.open(config(Acknowledge::Far)).await;
    put(&store, 1).await.expect("the upload never stood still");
    late.ends.forget_permits(1000);
    let began = Instant::now();
    put(&store, 2).await.expect_err("the upload stalls");
    assert_eq!(began.elapsed().as_secs(), 360);
}
