//! Zones that several nodes keep: in a cluster, or in a database.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_server::Gate;

use super::{Drivers, Opening};

/// The stores of zones, by their ids, where several nodes keep them. The root zone's id is empty.
#[async_trait]
pub(crate) trait Replicated: Send + Sync + 'static {
    async fn found(&self, id: &str) -> Result<()>;

    /// They serve for as long as the gate lets requests pass.
    async fn open(
        &self,
        id: &str,
        name: &str,
        from: &Opening<'_>,
    ) -> Result<(Drivers, Arc<dyn Gate>)>;

    async fn erase(&self, id: &str) -> Result<()>;

    /// Makes stores for a zone that is to be imported.
    async fn stage(&self, id: &str, name: &str, from: &Opening<'_>) -> Result<Drivers> {
        self.found(id).await?;
        Ok(self.open(id, name, from).await?.0)
    }

    /// Waits until what was imported into them survives the loss of this node.
    async fn replicate(&self, _id: &str) -> Result<()> {
        Ok(())
    }
}
