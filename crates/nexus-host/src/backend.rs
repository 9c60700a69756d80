//! [`Backend`]: where a zone's stores are. It hides whether that is this node's disk, a database or a
//! Raft group.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use nexus_app::ConsistencyCheck;
use nexus_app::mechanisms::Copies;
use nexus_fs::Stores;
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_services::zones::ListedZone;
use nexus_store_api::probe::has_rows;
use nexus_store_api::{Managed, Metric, RecordStore, opened};

/// Creates, opens, releases and erases the stores of zones. The defaults are those of a backend that
/// only opens what another has created.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Describes the stores.
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            is_durable: true,
            is_shared: true,
            owns_bucket: false,
            uses_bucket: false,
        }
    }

    /// Returns the metrics that the [open stores](OpenStores::managed) do not have. It must not wait.
    fn metrics(&self) -> Vec<Metric> {
        Vec::new()
    }

    /// Creates the stores of a new zone.
    async fn create(&self, _zone: &ListedZone) -> Result<()> {
        Err(for_the_leader())
    }

    /// Opens the stores of a zone, or of the root zone. It may block while a store recovers.
    async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores>;

    /// Opens this node's replica of a zone that another node leads. The future completes when the
    /// replica must be reopened, or this node leads the root zone.
    async fn follow(&self, _id: &str) -> Result<(OpenStores, BoxFuture<'static, ()>)> {
        Err(for_the_leader())
    }

    /// Opens the stores that a zone is imported into, and creates them if there are none.
    async fn stage(&self, zone: &ListedZone) -> Result<OpenStores> {
        self.create(zone).await?;
        self.open(Some(zone)).await
    }

    /// Returns false if staging would find no earlier import.
    fn may_be_staged(&self, _zone: &ListedZone) -> bool {
        true
    }

    /// Waits until a staged zone is as safe as any other.
    async fn publish(&self, _zone: &ListedZone) -> Result<()> {
        Ok(())
    }

    /// Lets another node open a zone that this one has closed.
    async fn release(&self, _zone: &ListedZone) {}

    /// Removes the stores of a closed zone, except for contents that a backup in their bucket needs.
    async fn erase(&self, _zone: &ListedZone, _is_in_backup: bool) -> Result<()> {
        Err(for_the_leader())
    }

    /// Returns whether the root zone exists. This takes no bucket over.
    async fn has_root(&self) -> Result<bool> {
        let root = self.open(None).await?;
        let has_rows = has_rows(&*root.stores.metastore).await;
        Ok(root.close_after(has_rows).await? == Some(true))
    }

    /// Notes whether the root zone, which another node may lead, uses this node's bucket.
    fn note_root_bucket(&self, _is_same: bool) {}
}

/// What the stores of a [`Backend`] can do.
#[derive(Clone, Copy)]
pub struct Capabilities {
    /// Whether both metadata and contents survive a restart.
    pub is_durable: bool,
    /// Whether other nodes can take a zone over.
    pub is_shared: bool,
    /// Whether the configured bucket belongs to this node alone, and so can hold its backups.
    pub owns_bucket: bool,
    /// Whether zones put their contents into the configured bucket at present.
    pub uses_bucket: bool,
}

/// The open stores of one zone.
pub struct OpenStores {
    /// The stores that the filesystem uses.
    pub stores: Stores,
    /// The record store for SQL queries. It has not connected to its database yet.
    pub(crate) records: Option<Arc<dyn RecordStore>>,
    /// Whether this node only reads the zone.
    pub is_read_only: bool,
    /// The read barrier that each request must pass, if the zone is shared.
    pub gate: Option<Arc<dyn ConsistencyCheck>>,
    /// The zone's Raft group, if this node leads one.
    pub copies: Option<Arc<dyn Copies>>,
    /// The drivers, in the order in which they are closed. The metastore closes before the object
    /// store, so that no later commit can refer to new blobs.
    pub managed: Vec<Arc<dyn Managed>>,
}

impl OpenStores {
    /// Combines writable stores that need not be closed.
    pub fn new(
        metastore: Arc<dyn Metastore>,
        objects: Arc<dyn ObjectStore>,
        gate: Option<Arc<dyn ConsistencyCheck>>,
    ) -> Self {
        Self {
            stores: Stores { metastore, objects },
            records: None,
            is_read_only: false,
            gate,
            copies: None,
            managed: Vec::new(),
        }
    }

    /// Closes everything. Returns the error in `outcome` if there is one, and otherwise the first
    /// error from closing.
    pub async fn close_after<T>(self, outcome: Result<T>) -> Result<T> {
        drop(self.stores);
        let closed = opened::close(self.managed).await;
        if let Some(copies) = self.copies {
            copies.close().await;
        }
        outcome.and_then(|value| closed.map(|()| value))
    }
}

/// Returns the error that makes a follower forward a request to the leader. Clients never see it,
/// and it should not be logged as a failure.
pub fn for_the_leader() -> Error {
    Error::unsupported("this request must be handled by the leader")
}
