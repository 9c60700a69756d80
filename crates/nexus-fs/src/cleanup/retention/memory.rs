//! The in-memory state of history collection for one zone.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;

use nexus_kernel::{Revision, Timestamp};
use tokio::sync::Mutex;

/// The state that is kept between collections while the zone is served.
pub(crate) struct RetentionInMemory {
    /// The newest time in the operation log when the zone was opened or, if the log was empty, the
    /// clock's time.
    pub(super) opened_at: Timestamp,
    /// The lock that a running collection holds.
    pub(super) collecting: Mutex<()>,
    /// The revisions at the ends of the periods that thinning keeps, by time.
    pub(super) period_ends: parking_lot::Mutex<HashMap<i64, Revision>>,
    /// The number of rows collected so far.
    pub collected: AtomicU64,
}

impl RetentionInMemory {
    pub(crate) fn new(opened_at: Timestamp) -> Self {
        Self {
            opened_at,
            collecting: Mutex::new(()),
            period_ends: parking_lot::Mutex::default(),
            collected: AtomicU64::new(0),
        }
    }
}
