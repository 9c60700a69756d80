//! Where long work tells how far it is.

use async_trait::async_trait;
use nexus_kernel::Result;

/// Called by long work between its steps, where it holds nothing that others need.
#[async_trait]
pub trait Checkpoint<T: Sync>: Sync {
    /// The work waits for as long as this does, and ends with its error.
    async fn reached(&self, so_far: &T) -> Result<()>;
}

/// Nobody watches.
#[async_trait]
impl<T: Sync> Checkpoint<T> for () {
    async fn reached(&self, _: &T) -> Result<()> {
        Ok(())
    }
}
