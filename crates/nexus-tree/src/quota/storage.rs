//! The storage quota, which limits all rows, objects and derived data of a zone together.
//!
//! Nothing is counted while the zone has no such limit. With one, the stores are counted in the
//! background, and their [wrappers](super::stores) report each later change.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, TryStreamExt};
use nexus_kernel::Result;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use super::storage_refusal;

mod counting;
#[cfg(test)]
mod tests;

/// How long writes wait for the first count. Afterwards they are checked against its partial sum.
const FIRST_COUNT_WITHIN: Duration = Duration::from_secs(5);
/// The interval at which derived data is measured, and after which a failed count is repeated.
const TICK: Duration = Duration::from_secs(5);

tokio::task_local!(static UNLIMITED: ());

/// Runs `work` so that what it stores is counted but never refused.
pub fn without_storage_limit<F: Future>(work: F) -> impl Future<Output = F::Output> {
    UNLIMITED.scope((), work)
}

/// A kind of data that is derived from a zone and kept outside its stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DerivedData {
    /// The search index, with extracted texts and vectors.
    Search,
    /// The SQL tables.
    Sql,
}

/// Returns the current size of some derived data, in bytes.
pub type Measure = Arc<dyn Fn() -> BoxFuture<'static, Result<u64>> + Send + Sync>;

/// The storage limits of a zone. The lower one applies.
#[derive(Clone, Copy, Default)]
pub struct StorageLimits {
    /// The limit in the list of zones.
    pub imposed: Option<u64>,
    /// The limit that the zone's own administrators have set.
    pub own: Option<u64>,
}

impl StorageLimits {
    pub fn lowest(self) -> Option<u64> {
        self.imposed.into_iter().chain(self.own).min()
    }
}

#[derive(Clone, Copy)]
pub(super) enum Store {
    Rows,
    Objects,
}

/// The size of one store.
#[derive(Default)]
struct Ledger {
    bytes: i64,
    /// The last key that a count in progress has read, and the size of the keys up to it.
    counting: (Bytes, i64),
}

#[derive(Default)]
struct State {
    limits: StorageLimits,
    ledgers: [Ledger; 2],
    /// Each source of derived data, with its last size.
    derived: Vec<(DerivedData, Measure, u64)>,
    /// The sum of all [`StorageHold`]s.
    held: i64,
    has_changed: bool,
}

impl State {
    fn used(&self) -> u64 {
        let stores = self.ledgers.iter().map(|it| it.bytes.max(it.counting.1));
        let derived: u64 = self.derived.iter().map(|(_, _, bytes)| bytes).sum();
        derived.saturating_add_signed(stores.sum::<i64>() + self.held)
    }
}

/// Tracks the bytes that a zone stores against its storage quota.
#[derive(Default)]
pub struct StorageMeter {
    is_on: AtomicBool,
    state: Mutex<State>,
    /// Signals that the zone has got its first limit or lost its last one.
    switched: watch::Sender<()>,
    /// Until when writes wait for the first count, or `None` if it is complete.
    first_count: watch::Sender<Option<Instant>>,
}

#[nexus_macros::declare_send]
impl StorageMeter {
    /// Returns whether the zone has a storage limit.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub fn limits(&self) -> StorageLimits {
        self.state.lock().limits
    }

    pub fn change_limits(&self, change: impl FnOnce(&mut StorageLimits)) {
        let mut state = self.state.lock();
        change(&mut state.limits);
        let is_on = state.limits.lowest().is_some();
        if self.is_on.swap(is_on, Ordering::Relaxed) != is_on {
            state.ledgers = Default::default();
            let deadline = is_on.then(|| Instant::now() + FIRST_COUNT_WITHIN);
            self.first_count.send_replace(deadline);
            self.switched.send_replace(());
        }
    }

    /// Returns the bytes in use, if there is a limit.
    pub fn used(&self) -> Option<u64> {
        self.is_on().then(|| self.state.lock().used())
    }

    /// Waits for the first count, unless that takes long.
    pub async fn counted(&self) {
        let deadline = *self.first_count.borrow();
        if let Some(deadline) = deadline {
            let mut count = self.first_count.subscribe();
            _ = Box::pin(timeout_at(deadline, count.wait_for(Option::is_none))).await;
        }
    }

    /// Fails with `LimitExceeded` unless this many more bytes fit.
    pub async fn check(self: &Arc<Self>, bytes: u64) -> Result<()> {
        if self.is_on() {
            self.reserve(bytes).await?;
        }
        Ok(())
    }

    /// Like [`check`](Self::check), and counts the bytes as used until the result is dropped.
    pub(crate) async fn reserve(self: &Arc<Self>, bytes: u64) -> Result<StorageHold> {
        self.counted().await;
        let mut state = self.state.lock();
        if let Some(limit) = state.limits.lowest()
            && state.used().saturating_add(bytes) > limit
            && UNLIMITED.try_with(|()| ()).is_err()
        {
            return Err(storage_refusal(limit, state.used(), bytes));
        }
        Ok(self.hold(&mut state, bytes.cast_signed()))
    }

    /// Counts bytes that are about to be deleted as free, until the result is dropped.
    pub fn credit(self: &Arc<Self>, bytes: u64) -> StorageHold {
        self.hold(&mut self.state.lock(), -bytes.cast_signed())
    }

    fn hold(self: &Arc<Self>, state: &mut State, bytes: i64) -> StorageHold {
        state.held += bytes;
        StorageHold(Arc::clone(self), bytes)
    }

    /// Records by how much the values of these keys have grown.
    pub(super) fn note(&self, store: Store, changes: &[(impl AsRef<[u8]>, i64)]) {
        let mut state = self.state.lock();
        state.has_changed = true;
        let ledger = &mut state.ledgers[store as usize];
        for (key, growth) in changes {
            ledger.bytes += growth;
            if *key.as_ref() <= *ledger.counting.0 {
                ledger.counting.1 += growth;
            }
        }
    }

    /// Counts derived data from now on.
    pub fn include(&self, kind: DerivedData, measure: Measure) {
        self.state.lock().derived.push((kind, measure, 0));
    }

    /// Measures the derived data. A source that does not respond keeps its last size.
    pub async fn measure_derived(&self) -> Vec<(DerivedData, u64)> {
        let (sources, mut sizes) = (self.state.lock().derived.clone(), Vec::new());
        for (index, (kind, measure, mut bytes)) in sources.into_iter().enumerate() {
            match timeout(TICK, measure()).await {
                Ok(Ok(measured)) => bytes = measured,
                failure => tracing::debug!(?kind, ?failure, "failed to measure derived data"),
            }
            self.state.lock().derived[index].2 = bytes;
            sizes.push((kind, bytes));
        }
        sizes
    }

    /// Replaces the size of a store with the sum of its pages, each given with its last key.
    async fn count(
        &self,
        store: Store,
        pages: impl Stream<Item = Result<(Bytes, u64)>> + Send,
    ) -> Result<()> {
        // A count that was cancelled has left its partial sum.
        self.state.lock().ledgers[store as usize].counting = Default::default();
        let counted = pages.try_for_each(|(last, bytes)| {
            let counting = &mut self.state.lock().ledgers[store as usize].counting;
            *counting = (last, counting.1 + bytes.cast_signed());
            std::future::ready(Ok(()))
        });
        let counted = counted.await;
        let ledger = &mut self.state.lock().ledgers[store as usize];
        let (_, bytes) = std::mem::take(&mut ledger.counting);
        ledger.bytes = match counted {
            Ok(()) => bytes,
            Err(_) => bytes.max(ledger.bytes),
        };
        counted
    }
}

/// A temporary correction of the bytes in use, which ends when it is dropped.
pub struct StorageHold(Arc<StorageMeter>, i64);

impl Drop for StorageHold {
    fn drop(&mut self) {
        self.0.state.lock().held -= self.1;
    }
}
