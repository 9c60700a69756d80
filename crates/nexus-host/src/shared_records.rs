//! The interface to a database that holds the SQL tables of all zones.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Result, Timestamp};
use nexus_store_api::RecordStore;

/// The record stores of the zones other than the root zone, in the root zone's database.
#[async_trait]
pub trait SharedRecords: Send + Sync + 'static {
    /// Identifies this cluster by the creation time of its root zone, so that another cluster's
    /// database is refused.
    fn identify(&self, root: Timestamp);

    /// Returns the record store of the zone with this id.
    fn zone(&self, id: &str) -> Arc<dyn RecordStore>;

    /// Drops the tables of a destroyed zone, if it has any.
    async fn erase(&self, id: &str) -> Result<()>;
}
