//! The interface to zones whose stores several nodes share, in a Raft cluster or in a database.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_fs::Stores;
use nexus_kernel::Result;
use nexus_server::ConsistencyCheck;
use nexus_server::mechanisms::Copies;
use tokio::time::Instant;

/// The stores of the zones that several nodes share, addressed by zone id. The root zone's id is
/// empty.
#[async_trait]
pub trait SharedZones: Send + Sync + 'static {
    /// Creates the stores of a new zone.
    async fn create(&self, id: &str) -> Result<()>;

    /// Opens the stores of a zone.
    async fn open(&self, id: &str, name: &str) -> Result<SharedZone>;

    /// Lets another node open a zone that this one has closed.
    async fn release(&self, _id: &str) {}

    /// Removes the stores of a zone.
    async fn erase(&self, id: &str) -> Result<()>;

    /// Returns whether a zone is imported into this node's local stores, and shared only when it is
    /// [replicated](Self::replicate).
    fn imports_locally(&self) -> bool {
        false
    }

    /// Waits until an imported zone would survive the loss of this node.
    async fn replicate(&self, _id: &str) -> Result<()> {
        Ok(())
    }
}

/// The stores of the zones whose Raft group spans sites.
#[async_trait]
pub trait SiteStores: nexus_server::site_groups::SiteGroups {
    /// Opens a zone for changes if this site leads it, and otherwise for reading.
    async fn open(&self, zone: &nexus_services::zones::ListedZone) -> Result<SharedZone>;
}

/// The open stores of a shared zone.
#[derive(Clone)]
pub struct SharedZone {
    /// The stores, which may be used for as long as the barrier admits requests.
    pub stores: Stores,
    /// The barrier that each request must pass.
    pub barrier: Arc<dyn ReadBarrier>,
    /// Whether this node only reads the zone.
    pub is_read_only: bool,
}

/// Confirms that this node's cached state of a shared zone is still current.
#[async_trait]
pub trait ReadBarrier: Send + Sync + 'static {
    /// Succeeds if a request that arrived by `then` may be served.
    async fn confirm_since(&self, then: Instant) -> Result<()>;

    /// Returns the zone's Raft group, if this node leads one.
    fn copies(&self) -> Option<Arc<dyn Copies>> {
        None
    }

    /// Succeeds if a change may be attempted. Its response is confirmed afterwards.
    async fn admit_change(&self) -> Result<()> {
        self.confirm_since(Instant::now()).await
    }
}

pub(crate) struct BarrierGate(pub Arc<dyn ReadBarrier>);

#[async_trait]
impl ConsistencyCheck for BarrierGate {
    async fn pass(&self) -> Result<()> {
        self.0.confirm_since(Instant::now()).await
    }

    async fn pass_since(&self, then: Instant) -> Result<()> {
        self.0.confirm_since(then).await
    }

    async fn pass_for_now(&self) -> Result<()> {
        self.0.admit_change().await
    }
}
