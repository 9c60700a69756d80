//! The traits through which a member reaches its local storage: the Raft log and the stores of each
//! zone.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Error, Metastore, ObjectStore, Result, Revision};

use crate::credentials::Credentials;

/// The id of the root zone in this crate's API.
pub const ROOT: &str = "";

/// The local stores of one member. An error from any store in use stops the member, because its
/// state could otherwise diverge from that of the other members. The exception is a zone's metastore
/// that returns `Corrupt`, which is rebuilt from the other members.
#[async_trait]
pub trait Disk: Send + Sync + 'static {
    /// Returns the store for the Raft logs of all zones. The logs share one store so that they
    /// share flushes.
    fn log(&self) -> Arc<dyn Metastore>;

    /// Returns a number that is the same after a restart, but differs in a copy of the stores.
    #[doc(hidden)]
    fn storage_id(&self) -> Option<u64> {
        None
    }

    /// Opens the stores of a zone, and creates empty ones if they do not exist.
    async fn open(&self, zone: &str) -> Result<Arc<dyn ZoneDisk>>;

    /// Closes the stores of a zone, if they are open.
    async fn close(&self, zone: &str) -> Result<()>;

    /// Closes and deletes the stores of a zone, if they exist.
    async fn erase(&self, zone: &str) -> Result<()>;

    /// Returns the ids of the non-root zones that are listed in `root`, the root zone's metastore.
    /// An id is never reused.
    async fn listed_zones(&self, root: &dyn Metastore) -> Result<Vec<String>>;

    /// Returns false if `content` does not match the hash in the object key.
    fn is_intact(&self, key: &str, content: &[u8]) -> bool;

    /// Durably replaces the credentials with which this member is started. Without it, the member's
    /// key cannot be rotated.
    async fn store_credentials(&self, _credentials: &Credentials) -> Result<()> {
        Err(Error::unsupported(
            "this member cannot store a new key; implement `Disk::store_credentials`",
        ))
    }

    /// Returns whether the group that is founded on a zone's existing rows begins in async mode.
    fn begins_async(&self, _zone: &str) -> bool {
        false
    }
}

/// The stores of one zone on one member.
#[async_trait]
pub trait ZoneDisk: Send + Sync + 'static {
    /// Returns the object store that holds the zone's blobs.
    fn objects(&self) -> Arc<dyn ObjectStore>;

    /// Opens the metastore of the given generation, and creates an empty one if it does not exist.
    /// After a crash the store must resume directly after its last durable revision and skip none,
    /// because the lost commits are replayed from the Raft log.
    async fn open_state(&self, generation: u64) -> Result<Arc<dyn Metastore>>;

    /// Returns a revision of that metastore that is already durable, if one is known. It must not
    /// cause a flush. With it, the Raft log can drop its entries much earlier.
    async fn durable_revision(&self, _generation: u64) -> Option<Revision> {
        None
    }

    /// Closes and deletes the metastore of the given generation, if it exists, even if it is damaged.
    async fn discard_state(&self, generation: u64) -> Result<()>;

    /// Closes the metastore of the given generation while its flush barrier fails, so that it keeps
    /// only its durable commits. Only async mode needs this.
    #[doc(hidden)]
    async fn close_state(&self, _generation: u64) -> Result<()> {
        Err(Error::unsupported(
            "this member cannot undo uncommitted changes while it runs; restart it",
        ))
    }

    /// Returns whether a change of this row must reach a quorum even in async mode.
    #[doc(hidden)]
    fn needs_quorum(&self, _key: &[u8]) -> bool {
        false
    }

    /// Returns whether the stores have work of their own, for which an idle zone stays open.
    fn is_busy(&self) -> bool {
        false
    }

    /// Returns whether the disk has enough free space. If it does not, a leader accepts only
    /// changes that delete something.
    fn has_room(&self) -> bool;
}
