//! A background flush. It runs without the committer's lock, so relaxed commits continue meanwhile.

use std::sync::Arc;
use std::time::Instant;

use nexus_kernel::Revision;

use crate::barrier::Barrier;
use crate::batch::{Batch, Failure, Reserved};
use crate::layers::{FileRows, FrozenLayers, Sealed};
use crate::open::Opened;

/// A pending write of the sealed memtable to the file.
pub(crate) struct Flush {
    pub(crate) opened: Arc<Opened>,
    pub(crate) below: Arc<FrozenLayers>,
    pub(crate) barrier: Arc<Barrier>,
    pub(crate) relaxed_commits_max: u64,
    /// Whether a caller is waiting for this flush.
    pub(crate) is_urgent: bool,
    pub(crate) started: Instant,
}

/// The result of a flush.
pub(crate) struct Flushed {
    pub(crate) base: Result<FileRows, Failure>,
    pub(crate) newest: Revision,
    pub(crate) reserved: Revision,
    pub(crate) started: Instant,
}

impl Flush {
    /// Waits for the flush barrier, then writes the sealed memtable.
    pub(crate) fn run(self) -> Flushed {
        let sealed = self.below.sealed.as_ref();
        let sealed = sealed.expect("a flush always has a sealed memtable");
        let reserved = Revision(sealed.newest.0 + self.relaxed_commits_max);
        Flushed {
            base: self.write(sealed, reserved),
            newest: sealed.newest,
            reserved,
            started: self.started,
        }
    }

    fn write(&self, sealed: &Sealed, reserved: Revision) -> Result<FileRows, Failure> {
        self.barrier.flush().map_err(Failure::Barrier)?;
        let ids: Vec<_> = sealed.ids.iter().collect();
        let batch = Batch {
            layers: &[&sealed.changes],
            ids: &ids,
            newest: sealed.newest,
            reserved: &Reserved::UpTo(reserved),
            notes_free_pages: !self.is_urgent,
        };
        batch.write(&self.opened)
    }
}
