//! Monitors and closes the open drivers of a zone.

use std::sync::{Arc, Weak};

use nexus_kernel::{Error, Result};

use crate::{Managed, Metric};

/// An open store, and its driver if that has metrics or must be closed.
pub type Opened<T> = (Arc<T>, Option<Arc<dyn Managed>>);

/// Closes all drivers in order, even if some fail. Returns the first error.
pub async fn close(drivers: Vec<Arc<dyn Managed>>) -> Result<()> {
    let mut outcome = Ok(());
    for driver in drivers {
        outcome = outcome.and(driver.close().await);
    }
    outcome
}

/// Queries drivers for their metrics, and for whether this node still owns their bucket prefix. It
/// does not keep the drivers open. Without a bucket, all checks succeed immediately.
pub struct Monitor(Vec<Weak<dyn Managed>>);

impl Monitor {
    /// Creates a monitor for these drivers.
    pub fn of<'a>(drivers: impl IntoIterator<Item = &'a Arc<dyn Managed>>) -> Self {
        Self(drivers.into_iter().map(Arc::downgrade).collect())
    }

    /// Returns the metrics of the drivers that are still open.
    pub fn metrics(&self) -> Vec<Metric> {
        let open = self.0.iter().filter_map(Weak::upgrade);
        open.flat_map(|driver| driver.metrics()).collect()
    }

    /// Returns whether the latest upload to a bucket has failed.
    pub fn has_failing_uploads(&self) -> bool {
        let mut open = self.0.iter().filter_map(Weak::upgrade);
        open.any(|driver| driver.has_failing_uploads())
    }

    /// Like [`check_owner`](Self::check_owner), but sends no request until an upload or a backup
    /// has detected a takeover.
    pub async fn check_not_superseded(&self) -> Result<()> {
        for driver in &self.0 {
            if let Some(driver) = driver.upgrade() {
                driver.check_not_superseded().await?;
            }
        }
        Ok(())
    }

    /// Returns `Conflict` if another node has taken over the bucket prefix.
    pub async fn check_owner(&self) -> Result<()> {
        for driver in &self.0 {
            let closed =
                || Error::unavailable("the node is stopping; retry after it has restarted");
            driver.upgrade().ok_or_else(closed)?.check_owner().await?;
        }
        Ok(())
    }

    /// Waits until all previously stored contents have been uploaded to the bucket.
    pub async fn upload_all(&self) -> Result<()> {
        for driver in &self.0 {
            if let Some(driver) = driver.upgrade() {
                driver.upload_all().await?;
            }
        }
        Ok(())
    }
}
