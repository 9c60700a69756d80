//! A flush barrier for tests, which records its flushes and can be made to fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use async_trait::async_trait;
use nexus_kernel::{Error, FlushBarrier, Metastore, Result};

/// A flush barrier that simulates content writes with two counters: the number of writes so far,
/// and the number that a flush has made durable.
#[derive(Default)]
pub struct TestBarrier {
    put: AtomicU64,
    durable: AtomicU64,
    fails: AtomicBool,
    failures: AtomicU64,
}

impl TestBarrier {
    /// Creates a barrier and installs it on `store`.
    #[must_use]
    pub fn set_on(store: &dyn Metastore) -> Arc<Self> {
        let barrier = Arc::<Self>::default();
        store.set_barrier(barrier.clone());
        barrier
    }

    /// Simulates a content write and returns its sequence number, starting at 1.
    pub fn put(&self) -> u64 {
        self.put.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Returns the sequence number of the latest durable write.
    #[must_use]
    pub fn durable(&self) -> u64 {
        self.durable.load(Ordering::SeqCst)
    }

    /// Sets whether later flushes fail.
    pub fn fail(&self, fails: bool) {
        self.fails.store(fails, Ordering::SeqCst);
    }

    /// Returns the number of flushes that have failed.
    #[must_use]
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::SeqCst)
    }
}

#[async_trait]
impl FlushBarrier for TestBarrier {
    fn is_clean(&self) -> bool {
        self.durable() == self.put.load(Ordering::SeqCst)
    }

    async fn flush(&self) -> Result<()> {
        let put = self.put.load(Ordering::SeqCst);
        if self.fails.load(Ordering::SeqCst) {
            self.failures.fetch_add(1, Ordering::SeqCst);
            return Err(Error::unavailable(
                "the test barrier is set to fail; call `fail(false)` to reset it",
            ));
        }
        self.durable.fetch_max(put, Ordering::SeqCst);
        Ok(())
    }
}
