//! A metastore that refuses changes once another node has taken the bucket prefix over.
//!
//! Small files and names never reach the bucket, so nothing else would stop them on a node that is obsolete.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, CommitObserver, FlushBarrier, Freshness, Limits, Metastore, MetastoreSnapshot, Page,
    RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};

use super::Owner;
use super::part::Part;

struct Fenced {
    store: Arc<dyn Metastore>,
    owner: Owner,
}

/// The store itself, if none of the parts is a bucket.
pub(super) fn of(store: Arc<dyn Metastore>, parts: &[Arc<dyn Part>]) -> Arc<dyn Metastore> {
    match Owner::of_buckets(parts) {
        Some(owner) => Arc::new(Fenced { store, owner }),
        None => store,
    }
}

#[async_trait]
impl Metastore for Fenced {
    fn limits(&self) -> Limits {
        self.store.limits()
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        self.store.get(key, freshness).await
    }

    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>> {
        self.store.get_many(keys, freshness).await
    }

    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page> {
        self.store.scan(scan, freshness).await
    }

    async fn commit(&self, txn: Txn) -> Result<Commit> {
        self.owner.check_not_superseded().await?;
        self.store.commit(txn).await
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        self.store.changed(after).await
    }

    async fn sync(&self) -> Result<Revision> {
        self.store.sync().await
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        self.store.set_barrier(barrier);
    }

    async fn observe(&self, observer: Arc<dyn CommitObserver>) -> Result<()> {
        self.store.observe(observer).await
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        self.store.scrub().await
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        self.store.snapshot().await
    }

    async fn restore(&self, step: RestoreStep) -> Result<()> {
        self.store.restore(step).await
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        self.store.restoring().await
    }
}
