//! The metrics and shutdown of a move between two stores.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_store_api::{Managed, Metric, metrics};

use crate::MovingStore;

#[async_trait]
impl Managed for MovingStore {
    fn metrics(&self) -> Vec<Metric> {
        let moved = self.moved();
        metrics! {
            "objects_moved" = Total(moved.blobs), "Blobs moved to the new store";
            "objects_moved_bytes" = Total(moved.bytes), "Bytes moved to the new store";
        }
    }

    fn is_moving(&self) -> bool {
        !self.moved().all
    }

    async fn close(self: Arc<Self>) -> Result<()> {
        self.stop();
        Ok(())
    }
}
