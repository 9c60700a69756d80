//! What a node keeps its data in.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Metastore, ObjectStore, Result};

/// The id by which the root zone goes here.
pub const ROOT: &str = "";

/// The stores of one node. An error of any that is in use stops the node: it could not go on as the others do.
#[async_trait]
pub trait Disk: Send + Sync + 'static {
    /// For the entries of the logs of all zones, which so share their flushes.
    fn log(&self) -> Arc<dyn Metastore>;

    /// The stores of a zone; empty ones if there are none yet.
    async fn open(&self, zone: &str) -> Result<Arc<dyn ZoneDisk>>;

    /// Lets go of them, if they are open.
    async fn close(&self, zone: &str) -> Result<()>;

    /// Closes and removes them, if there are any.
    async fn erase(&self, zone: &str) -> Result<()>;

    /// The ids of the other zones, as these rows of the root zone have them. None is used twice.
    async fn listed_zones(&self, root: &dyn Metastore) -> Result<Vec<String>>;

    /// False if the key says that this is not its content.
    fn is_intact(&self, key: &str, content: &[u8]) -> bool;
}

/// The stores of one zone on one node.
#[async_trait]
pub trait ZoneDisk: Send + Sync + 'static {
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
