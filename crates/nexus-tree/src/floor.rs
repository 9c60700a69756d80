//! Tracks the floor of a zone's history, which is its oldest readable revision.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use nexus_kernel::{Freshness, Metastore, Result, Revision};

pub use crate::errors::collected;
use crate::keys;

/// The oldest readable revision, as known to this process. It is raised before any older history is
/// removed. A reader that reads rows and then finds that the floor has not passed its revision
/// therefore knows that no row was missing.
#[derive(Clone, Debug, Default)]
pub struct Floor(Arc<AtomicU64>);

#[nexus_macros::declare_send]
impl Floor {
    pub async fn load(metastore: &dyn Metastore) -> Result<Self> {
        let row = metastore
            .get(keys::COMPACTED, Freshness::Linearizable)
            .await?;
        let floor = row.map_or(0, |row| keys::last_number(&row.bytes));
        Ok(Self(Arc::new(AtomicU64::new(floor))))
    }

    pub fn get(&self) -> Revision {
        Revision(self.0.load(Ordering::SeqCst))
    }

    /// Fails if the content's last reference was collected during a read. `count` is the row key of
    /// its reference count.
    pub async fn check_in_use(&self, metastore: &dyn Metastore, count: &[u8]) -> Result<()> {
        let count = metastore.get(count, Freshness::Linearizable).await?;
        match count.is_some_and(|count| count.bytes.iter().any(|byte| *byte != 0)) {
            true => Ok(()),
            false => Err(collected(self.get())),
        }
    }

    pub fn raise(&self, floor: Revision) {
        self.0.fetch_max(floor.0, Ordering::SeqCst);
    }
}
