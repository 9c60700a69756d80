//! A checkpoint, which writes the sealed memtable to the file. It runs in a thread of its own,
//! without the committer's lock, so commits continue meanwhile.

use std::sync::Arc;
use std::time::Instant;

use crate::barrier::Barrier;
use crate::batch::{Batch, Facts, Failure};
use crate::layers::{FileRows, FrozenLayers, Sealed};
use crate::open::Opened;

/// A pending write of the sealed memtable to the file.
pub(crate) struct Flush {
    pub(crate) opened: Arc<Opened>,
    pub(crate) below: Arc<FrozenLayers>,
    pub(crate) barrier: Arc<Barrier>,
    /// Whether a caller is waiting for this flush.
    pub(crate) is_urgent: bool,
    pub(crate) started: Instant,
}

/// The result of a flush.
pub(crate) struct Flushed {
    pub(crate) base: Result<FileRows, Failure>,
    pub(crate) facts: Facts,
    pub(crate) started: Instant,
}

impl Flush {
    /// Waits for the flush barrier, then writes the sealed memtable.
    pub(crate) fn run(self) -> Flushed {
        let sealed = self.below.sealed.as_ref();
        let sealed = sealed.expect("a flush always has a sealed memtable");
        Flushed {
            base: self.write(sealed),
            facts: sealed.facts,
            started: self.started,
        }
    }

    fn write(&self, sealed: &Sealed) -> Result<FileRows, Failure> {
        self.barrier.flush().map_err(Failure::Barrier)?;
        let ids: Vec<_> = sealed.ids.iter().collect();
        let batch = Batch {
            layers: &[&sealed.changes],
            ids: &ids,
            facts: sealed.facts,
            notes_free_pages: !self.is_urgent,
        };
        batch.write(&self.opened)
    }
}
