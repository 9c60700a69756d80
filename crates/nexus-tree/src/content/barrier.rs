//! The flush barrier that makes blobs durable before the commits that reference them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use nexus_kernel::{FlushBarrier, ObjectStore, Result};

/// Counts relaxed puts, so that the metastore can detect blobs that are not yet durable and flush
/// them before its commits.
pub(crate) struct RelaxedPuts {
    objects: Arc<dyn ObjectStore>,
    answered: AtomicU64,
    /// The number of completed puts that are durable.
    durable: AtomicU64,
}

impl RelaxedPuts {
    pub(super) fn new(objects: Arc<dyn ObjectStore>) -> Self {
        Self {
            objects,
            answered: AtomicU64::new(0),
            durable: AtomicU64::new(0),
        }
    }

    /// Counts a put. Call this after the put has returned, because a flush during the put may not
    /// include it.
    pub(super) fn note(&self) {
        self.answered.fetch_add(1, Ordering::AcqRel);
    }
}

#[async_trait]
impl FlushBarrier for RelaxedPuts {
    fn is_clean(&self) -> bool {
        self.durable.load(Ordering::Acquire) >= self.answered.load(Ordering::Acquire)
    }

    async fn flush(&self) -> Result<()> {
        let answered = self.answered.load(Ordering::Acquire);
        self.objects.sync().await?;
        self.durable.fetch_max(answered, Ordering::AcqRel);
        Ok(())
    }
}
