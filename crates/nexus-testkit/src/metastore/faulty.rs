//! A metastore wrapper that injects faults.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, CommitObserver, Error, FlushBarrier, Freshness, Limits, Metastore, MetastoreSnapshot,
    Page, RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};
use parking_lot::Mutex;

use crate::injector::Injector;

/// The probability of each fault, in thousandths of the calls that it applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// A call fails before it has any effect.
    pub before_per_mille: u32,
    /// A commit or a restore step takes effect, but the caller gets an error as if the response
    /// were lost.
    pub after_per_mille: u32,
    /// The caller of a commit gets an error as if the response were lost, and a background task
    /// attempts the commit later.
    pub late_per_mille: u32,
}

impl Faults {
    /// No faults.
    pub const OFF: Self = Self {
        before_per_mille: 0,
        after_per_mille: 0,
        late_per_mille: 0,
    };
}

/// A metastore that wraps another and injects [`Faults`] in a sequence determined by a seed. With
/// no faults enabled, it behaves like the inner store.
pub struct FaultyMetastore {
    inner: Arc<dyn Metastore>,
    injector: Mutex<Injector<Faults>>,
}

impl FaultyMetastore {
    /// Wraps `inner`. Print the seed when a test fails.
    #[must_use]
    pub fn new(inner: Arc<dyn Metastore>, seed: u64, faults: Faults) -> Self {
        let injector = Mutex::new(Injector::new(seed, faults));
        Self { inner, injector }
    }

    /// Sets the faults to inject into later calls.
    pub fn set_faults(&self, faults: Faults) {
        self.injector.lock().faults = faults;
    }

    /// Stops injecting faults.
    pub fn heal(&self) {
        self.set_faults(Faults::OFF);
    }

    /// Returns the number of faults injected so far.
    #[must_use]
    pub fn injected(&self) -> u64 {
        self.injector.lock().injected
    }

    fn strikes(&self, per_mille: impl Fn(&Faults) -> u32) -> bool {
        self.injector.lock().strikes(per_mille)
    }

    /// Returns the inner store, unless a fault strikes before the call.
    fn before(&self) -> Result<&dyn Metastore> {
        let mut injector = self.injector.lock();
        injector.before(|faults| faults.before_per_mille)?;
        Ok(&*self.inner)
    }
}

fn lost() -> Error {
    let lost = Error::unavailable(
        "an injected fault dropped the response; read before retrying, or retry with the same \
         transaction ID",
    );
    lost.outcome_unknown()
}

#[nexus_macros::forward(self.before()?)]
#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Metastore for FaultyMetastore {
    async fn commit(&self, txn: Txn) -> Result<Commit> {
        self.before()?;
        if self.strikes(|faults| faults.late_per_mille) {
            let inner = self.inner.clone();
            tokio::spawn(async move { inner.commit(txn).await });
            return Err(lost());
        }
        let answer = self.inner.commit(txn).await?;
        if self.strikes(|faults| faults.after_per_mille) {
            return Err(lost());
        }
        Ok(answer)
    }

    async fn restore(&self, step: RestoreStep) -> Result<()> {
        self.before()?;
        self.inner.restore(step).await?;
        if self.strikes(|faults| faults.after_per_mille) {
            return Err(lost());
        }
        Ok(())
    }

    fn limits(&self) -> Limits {
        self.inner.limits()
    }

    async fn observe(&self, observer: Arc<dyn CommitObserver>) -> Result<()> {
        self.inner.observe(observer).await
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        self.inner.set_barrier(barrier);
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>>;
    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>>;
    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page>;
    async fn changed(&self, after: Revision) -> Result<Revision>;
    async fn sync(&self) -> Result<Revision>;
    async fn reclaimable_bytes(&self) -> Result<u64>;
    async fn compact(&self) -> Result<u64>;
    async fn scrub(&self) -> Result<Vec<String>>;
    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>>;
    async fn restoring(&self) -> Result<Option<Restoring>>;
}
