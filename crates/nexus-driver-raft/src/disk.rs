//! What a replica keeps its data in.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Metastore, ObjectStore, Result};

/// The stores of one node. An error of any of them stops the node: it could not go on as the others do.
#[async_trait]
pub trait Disk: Send + Sync + 'static {
    /// For the entries of the log.
    fn log(&self) -> Arc<dyn Metastore>;

    /// For blobs.
    fn objects(&self) -> Arc<dyn ObjectStore>;

    /// For rows; empty if there is none of this generation yet. After a crash it goes on with the revision after its
    /// last durable one, and leaves none out: the commits that it lost are made again.
    async fn open_state(&self, generation: u64) -> Result<Arc<dyn Metastore>>;

    /// Closes and removes such a store, if there is one.
    async fn discard_state(&self, generation: u64) -> Result<()>;

    /// Without, a leader takes only changes that delete something.
    fn has_room(&self) -> bool;
}
