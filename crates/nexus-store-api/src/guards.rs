//! Store wrappers that reject changes, either always (read-only nodes) or after another node has
//! taken over the bucket prefix (fencing).

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Commit, CommitObserver, Error, FlushBarrier, Freshness, Limits,
    Metastore, MetastoreSnapshot, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, Page, PutOptions,
    PutOutcome, RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};

use crate::Managed;
use crate::opened::Monitor;

struct Guarded {
    store: Arc<dyn Metastore>,
    guard: Guard,
}

enum Guard {
    ReadOnly,
    Fenced(Monitor),
}

struct ReadOnly(Arc<dyn ObjectStore>);

/// Wraps a metastore so that it rejects every change.
pub fn read_only_metastore(store: Arc<dyn Metastore>) -> Arc<dyn Metastore> {
    let guard = Guard::ReadOnly;
    Arc::new(Guarded { store, guard })
}

/// Wraps an object store so that it rejects every change.
pub fn read_only_objects(store: Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore> {
    Arc::new(ReadOnly(store))
}

/// Wraps a metastore so that it rejects commits after another node has taken over a bucket in
/// `drivers`. Small files and names never reach the bucket, so a superseded node could otherwise
/// still change them.
pub fn fenced(store: Arc<dyn Metastore>, drivers: &[Arc<dyn Managed>]) -> Arc<dyn Metastore> {
    let buckets = drivers.iter().filter(|driver| driver.is_bucket());
    if buckets.clone().next().is_none() {
        return store;
    }
    let guard = Guard::Fenced(Monitor::of(buckets));
    Arc::new(Guarded { store, guard })
}

fn refused<T>() -> Result<T> {
    Err(Error::unsupported(
        "this node is read-only; make changes on another node, or start this one without `read_only`",
    ))
}

#[nexus_macros::forward(self.store)]
#[async_trait]
impl Metastore for Guarded {
    async fn commit(&self, txn: Txn) -> Result<Commit> {
        match &self.guard {
            Guard::ReadOnly => return refused(),
            Guard::Fenced(buckets) => buckets.check_not_superseded().await?,
        }
        self.store.commit(txn).await
    }

    async fn reclaimable_bytes(&self) -> Result<u64> {
        match self.guard {
            Guard::ReadOnly => Ok(0),
            Guard::Fenced(_) => self.store.reclaimable_bytes().await,
        }
    }

    async fn compact(&self) -> Result<u64> {
        match self.guard {
            Guard::ReadOnly => Ok(0),
            Guard::Fenced(_) => self.store.compact().await,
        }
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        match self.guard {
            Guard::ReadOnly => Ok(vec!["a read-only metastore may keep deleted data".into()]),
            Guard::Fenced(_) => self.store.scrub().await,
        }
    }

    async fn restore(&self, step: RestoreStep) -> Result<()> {
        match self.guard {
            Guard::ReadOnly => refused(),
            Guard::Fenced(_) => self.store.restore(step).await,
        }
    }

    fn limits(&self) -> Limits;
    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>>;
    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>>;
    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page>;
    async fn changed(&self, after: Revision) -> Result<Revision>;
    async fn sync(&self) -> Result<Revision>;
    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>);
    async fn observe(&self, observer: Arc<dyn CommitObserver>) -> Result<()>;
    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>>;
    async fn restoring(&self) -> Result<Option<Restoring>>;
}

#[nexus_macros::forward(self.0)]
#[async_trait]
impl ObjectStore for ReadOnly {
    async fn put(&self, _: &ObjectKey, _: ByteStream, _: PutOptions) -> Result<PutOutcome> {
        refused()
    }

    async fn delete(&self, _: &ObjectKey) -> Result<bool> {
        refused()
    }

    async fn copy(&self, _: &ObjectKey, _: &ObjectKey, _: PutOptions) -> Result<PutOutcome> {
        refused()
    }

    fn capabilities(&self) -> Capabilities;
    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob>;
    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>>;
    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta>;
    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>>;
    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage>;
    async fn sync(&self) -> Result<()>;
}
