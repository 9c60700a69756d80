//! An in-memory implementation of [`Metastore`], in a `BTreeMap`.

mod recent;
mod snapshot;
mod state;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, Durability, Error, FlushBarrier, Freshness, Limits, Metastore, MetastoreSnapshot, Page,
    RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};
use nexus_service_api::helpers::BarrierSlot;
use parking_lot::RwLock;
use tokio::sync::{Semaphore, watch};

use self::snapshot::MemorySnapshot;
use self::state::State;

/// The reference [`Metastore`], which keeps all rows in one ordered map behind one lock.
///
/// No data survives the process, so the two durability levels differ in only one way. As with a
/// disk-based store, `Sync` commits and [`sync`](Metastore::sync) wait for the [`FlushBarrier`] and
/// fail if it fails. `Relaxed` commits never wait for it.
pub struct MemoryMetastore {
    state: RwLock<State>,
    newest: watch::Sender<Revision>,
    barrier: BarrierSlot,
    /// One permit for each snapshot that may be open.
    snapshots: Arc<Semaphore>,
}

impl MemoryMetastore {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self {
            state: RwLock::new(State::default()),
            newest: watch::Sender::new(Revision::ZERO),
            barrier: BarrierSlot::default(),
            snapshots: Arc::new(Semaphore::new(Limits::STANDARD.snapshots_max)),
        }
    }

    async fn wait_until(&self, reached: impl Fn(Revision) -> bool) -> Revision {
        let mut newest = self.newest.subscribe();
        let seen = newest.wait_for(|revision| reached(*revision)).await;
        *seen.expect("the sender lives as long as the store")
    }

    async fn wait_for(&self, freshness: Freshness) {
        if let Freshness::AtLeast(revision) = freshness {
            self.wait_until(|newest| newest >= revision).await;
        }
    }
}

impl Default for MemoryMetastore {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait]
impl Metastore for MemoryMetastore {
    fn limits(&self) -> Limits {
        Limits::STANDARD
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        self.limits().check_key(key)?;
        self.state.read().check_whole()?;
        self.wait_for(freshness).await;
        Ok(self.state.read().get(key))
    }

    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>> {
        self.limits().check_keys(keys)?;
        self.state.read().check_whole()?;
        self.wait_for(freshness).await;
        let state = self.state.read();
        Ok(keys.iter().map(|key| state.get(key)).collect())
    }

    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page> {
        self.limits().check_scan(&scan)?;
        self.state.read().check_whole()?;
        self.wait_for(freshness).await;
        Ok(self.state.read().scan(&scan))
    }

    async fn commit(&self, txn: Txn) -> Result<Commit> {
        self.limits().check_txn(&txn)?;
        if txn.durability == Durability::Sync {
            self.barrier.pass().await?;
        }
        let mut state = self.state.write();
        state.check_whole()?;
        let commit = state.commit(&txn)?;
        self.newest.send_replace(state.revision());
        Ok(commit)
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        self.state.read().check_whole()?;
        Ok(self.wait_until(|newest| newest > after).await)
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    async fn sync(&self) -> Result<Revision> {
        self.state.read().check_whole()?;
        self.barrier.pass().await?;
        Ok(self.state.read().revision())
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        self.barrier.set(barrier);
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        let state = self.state.read();
        state.check_whole()?;
        let place = self.snapshots.clone().try_acquire_owned().map_err(|_| {
            Error::limit(
                "too many snapshots are open; wait for another export or backup to finish, or \
                 cancel it",
            )
            .with("most", self.limits().snapshots_max)
        })?;
        Ok(Arc::new(MemorySnapshot::new(
            state.rows(),
            state.revision(),
            place,
        )))
    }

    async fn restore(&self, step: RestoreStep) -> Result<()> {
        let mut state = self.state.write();
        let begun = state.restoring();
        self.limits()
            .check_restore(&step, state.revision(), begun.as_ref())?;
        state.restore(step);
        self.newest.send_replace(state.revision());
        Ok(())
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        Ok(self.state.read().restoring())
    }
}
