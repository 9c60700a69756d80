//! The callback through which long-running operations report progress and can be paused or stopped.

use async_trait::async_trait;
use nexus_kernel::Result;

/// A callback that a long-running operation calls between steps, while it blocks no other caller.
#[async_trait]
pub trait Checkpoint<T: Sync>: Sync {
    /// Receives the progress so far. The operation waits until this returns, and stops if it fails.
    async fn reached(&self, so_far: &T) -> Result<()>;
}

/// A checkpoint that does nothing.
#[async_trait]
impl<T: Sync> Checkpoint<T> for () {
    async fn reached(&self, _: &T) -> Result<()> {
        Ok(())
    }
}
