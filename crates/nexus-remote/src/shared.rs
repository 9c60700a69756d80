//! The state that a remote volume shares with the per-caller volumes that `acting_for` derives from
//! it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nexus_client::Client;
use nexus_kernel::Durability;
use nexus_service_api::Clock;
use nexus_types::Record;

use crate::content_cache::ContentCache;
use crate::leases::Leases;
use crate::locks::Locks;
use crate::open_files::OpenFiles;
use crate::read_ahead::Prefetching;
use crate::unsynced::Unsynced;

/// The state shared by all callers of a volume.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Shared {
    pub(crate) patience: Duration,
    pub(crate) durability: Durability,
    pub(crate) open: Arc<OpenFiles>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) prefetching: Prefetching,
    pub(crate) contents: OnceLock<Arc<ContentCache>>,
    /// `None` if the kernel manages locks.
    pub(crate) locks: Option<Arc<Locks>>,
    pub(crate) unsynced: Arc<Unsynced>,
    pub(crate) clock: Arc<dyn Clock>,
    /// The client, without a caller's session or program name.
    pub(crate) client: Client,
    /// The client of the outermost zone, and the request id of its volume.
    pub(crate) outermost: (Client, String),
    pub(crate) request_id: String,
    /// This mount's actor, as it appears in the operation log.
    pub(crate) actor: String,
}

impl Shared {
    pub(crate) fn is_own(&self, record: &Record) -> bool {
        record.request_id.as_ref() == Some(&self.request_id) && record.actor == self.actor
    }
}
