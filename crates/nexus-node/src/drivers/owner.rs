//! Whether this node still owns the bucket prefix that holds a zone's contents.

use std::sync::{Arc, Weak};

use nexus_kernel::{Error, Result};

use super::Drivers;
use super::part::Part;

/// Does not keep the stores open. Without a bucket, all methods succeed at once.
pub(crate) struct Owner(Vec<Weak<dyn Part>>);

impl Drivers {
    pub(crate) fn owner(&self) -> Owner {
        Owner(self.parts.iter().map(Arc::downgrade).collect())
    }
}

impl Owner {
    /// None without a bucket.
    pub(super) fn of_buckets(parts: &[Arc<dyn Part>]) -> Option<Self> {
        let buckets = parts.iter().filter(|part| part.is_bucket());
        Some(Self(buckets.map(Arc::downgrade).collect())).filter(|owner| !owner.0.is_empty())
    }

    /// As [`check`](Self::check), but it sends no request until an upload or a backup has noticed a takeover.
    pub(crate) async fn check_not_superseded(&self) -> Result<()> {
        for part in &self.0 {
            if let Some(part) = part.upgrade() {
                part.check_not_superseded().await?;
            }
        }
        Ok(())
    }

    /// `Conflict` if another node has taken the bucket prefix over.
    pub(crate) async fn check(&self) -> Result<()> {
        for part in &self.0 {
            let closed = || Error::unavailable("the node is stopping; ask again when it is back");
            part.upgrade().ok_or_else(closed)?.check_owner().await?;
        }
        Ok(())
    }

    /// Waits until the bucket has every content that was stored before.
    pub(crate) async fn upload_all(&self) -> Result<()> {
        for part in &self.0 {
            if let Some(part) = part.upgrade() {
                part.upload_all().await?;
            }
        }
        Ok(())
    }
}
