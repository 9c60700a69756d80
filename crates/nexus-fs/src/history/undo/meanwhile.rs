//! The operations since a restore started, for a restore that must not revert them.

use std::collections::BTreeSet;

use nexus_kernel::{Result, Revision};
use parking_lot::Mutex;

use crate::history::log::Heads;
use crate::session::Session;

/// The default value stays empty.
#[derive(Default)]
pub(super) struct Meanwhile {
    /// The revision up to which the log has been read.
    read: Mutex<Option<Revision>>,
    operations: Mutex<BTreeSet<Revision>>,
}

impl Meanwhile {
    pub(super) fn since(start: Revision) -> Self {
        Self {
            read: Mutex::new(Some(start)),
            operations: Mutex::default(),
        }
    }

    pub(super) fn is_watched(&self) -> bool {
        self.read.lock().is_some()
    }

    pub(super) fn contains(&self, revision: Revision) -> bool {
        self.operations.lock().contains(&revision)
    }

    /// Call this after reading rows, so that it covers all of their writes.
    pub(super) async fn catch_up(&self, session: &Session) -> Result<()> {
        let Some(read) = *self.read.lock() else {
            return Ok(());
        };
        let newest = session.zone.revision().await?;
        let mut heads = Heads::oldest_first(read, newest);
        while let Some(head) = heads.read(session).await? {
            self.operations.lock().insert(head.record.revision);
        }
        *self.read.lock() = Some(newest);
        Ok(())
    }
}
