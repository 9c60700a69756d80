//! The in-memory state of a zone's locks. Leases and queues themselves are in the metastore.

use nexus_store_api::KeyLocks;

use super::floors::Floors;
use super::waiting::Waiting;

/// The state of locks that is kept while the zone is open.
#[derive(Default)]
pub(crate) struct LocksInMemory {
    /// Serialises attempts to acquire the same lock, by the lock's name.
    pub(super) acquiring: KeyLocks,
    pub(super) floors: Floors,
    pub(super) waiting: Waiting,
    /// The [term](super::terms) of new leases, once it has been read.
    pub(super) term: tokio::sync::Mutex<Option<u32>>,
}
