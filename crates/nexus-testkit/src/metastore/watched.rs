//! A metastore wrapper that lets a test observe, delay or reject calls.

use std::ops::Deref;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, CommitObserver, Entry, FlushBarrier, Freshness, Limits, Metastore, MetastoreSnapshot,
    Page, RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};

/// A metastore call that a [`Watcher`] intercepts.
#[derive(Clone, Copy, Debug)]
pub enum Call<'c> {
    /// A read of one row.
    Get(&'c [u8]),
    /// A read of several rows.
    GetMany(&'c [Bytes]),
    /// A scan of a range of rows.
    Scan(&'c Scan),
    /// A commit of a transaction.
    Commit(&'c Txn),
    /// A request to make all commits durable.
    Sync,
}

/// The callbacks that a [`WatchedMetastore`] invokes around calls to its inner store.
#[async_trait]
pub trait Watcher: Send + Sync + 'static {
    /// Returns the limits that the wrapper reports, given those of the inner store.
    fn limits(&self, inner: Limits) -> Limits {
        inner
    }

    /// Returns whether `set_barrier` is forwarded to the inner store.
    fn takes_barrier(&self) -> bool {
        true
    }

    /// Runs when an observer of commits is registered.
    fn observed_by(&self, _observer: &Arc<dyn CommitObserver>) {}

    /// Runs before a call reaches the inner store. If it returns an error, the caller gets that
    /// error and the store is not called.
    async fn before(&self, call: Call<'_>) -> Result<()> {
        let _ = call;
        Ok(())
    }

    /// Runs after a call succeeds and before its result is returned. `rows` holds the result of a
    /// scan, and is empty for other calls.
    async fn after(&self, call: Call<'_>, rows: &[Entry]) {
        let _ = (call, rows);
    }
}

/// A metastore that wraps another and reports calls to a [`Watcher`]. It dereferences to the
/// watcher.
pub struct WatchedMetastore<W> {
    inner: Arc<dyn Metastore>,
    watcher: W,
}

impl<W: Watcher> WatchedMetastore<W> {
    /// Wraps `inner`.
    #[must_use]
    pub fn new(inner: Arc<dyn Metastore>, watcher: W) -> Self {
        Self { inner, watcher }
    }

    /// Returns the inner store. Calls made directly on it bypass the watcher.
    #[must_use]
    pub fn inner(&self) -> &dyn Metastore {
        &*self.inner
    }
}

impl<W> Deref for WatchedMetastore<W> {
    type Target = W;

    fn deref(&self) -> &W {
        &self.watcher
    }
}

#[nexus_macros::forward(self.inner)]
#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl<W: Watcher> Metastore for WatchedMetastore<W> {
    fn limits(&self) -> Limits {
        self.watcher.limits(self.inner.limits())
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        self.watcher.before(Call::Get(key)).await?;
        let found = self.inner.get(key, freshness).await?;
        self.watcher.after(Call::Get(key), &[]).await;
        Ok(found)
    }

    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>> {
        self.watcher.before(Call::GetMany(keys)).await?;
        let found = self.inner.get_many(keys, freshness).await?;
        self.watcher.after(Call::GetMany(keys), &[]).await;
        Ok(found)
    }

    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page> {
        self.watcher.before(Call::Scan(&scan)).await?;
        let page = self.inner.scan(scan.clone(), freshness).await?;
        self.watcher.after(Call::Scan(&scan), &page.entries).await;
        Ok(page)
    }

    async fn commit(&self, txn: Txn) -> Result<Commit> {
        self.limits().check_txn(&txn)?;
        self.watcher.before(Call::Commit(&txn)).await?;
        let answer = self.inner.commit(txn.clone()).await?;
        self.watcher.after(Call::Commit(&txn), &[]).await;
        Ok(answer)
    }

    async fn sync(&self) -> Result<Revision> {
        self.watcher.before(Call::Sync).await?;
        let durable = self.inner.sync().await?;
        self.watcher.after(Call::Sync, &[]).await;
        Ok(durable)
    }

    async fn observe(&self, observer: Arc<dyn CommitObserver>) -> Result<()> {
        self.watcher.observed_by(&observer);
        self.inner.observe(observer).await
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        if self.watcher.takes_barrier() {
            self.inner.set_barrier(barrier);
        }
    }

    async fn changed(&self, after: Revision) -> Result<Revision>;
    async fn reclaimable_bytes(&self) -> Result<u64>;
    async fn compact(&self) -> Result<u64>;
    async fn scrub(&self) -> Result<Vec<String>>;
    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>>;
    async fn restore(&self, step: RestoreStep) -> Result<()>;
    async fn restoring(&self) -> Result<Option<Restoring>>;
}
