//! Answers a program that asks for the attributes of a new file before it closes it, as git does,
//! without sending its bytes early.

use nexus_kernel::Timestamp;
use nexus_types::{Ino, Stat};

use super::OpenFile;
use crate::node_clock::NodeClock;

/// The times of a file that this volume has just created, by the node's clock.
pub(super) struct NewFileTimes {
    clock: NodeClock,
    /// When the file was last written, and whether a program was told so.
    written: Timestamp,
    is_shown: bool,
}

impl NewFileTimes {
    pub(super) fn note_write(&mut self) {
        self.written = self.clock.now();
        self.is_shown = false;
    }

    /// Returns the time that the node must give the writes.
    pub(super) fn shown(&self) -> Option<Timestamp> {
        self.is_shown.then_some(self.written)
    }
}

impl OpenFile {
    /// Notes that the node created the file at `created`, a moment ago.
    pub(crate) fn note_created(&self, created: Timestamp) {
        if let Ok(mut state) = self.state.try_lock() {
            state.times = Some(NewFileTimes {
                clock: NodeClock::starting_at(created),
                written: created,
                is_shown: false,
            });
        }
    }

    /// Returns the attributes that a new file will have, if nothing has been sent yet and a lease
    /// shows that nobody else has changed it.
    pub(crate) fn predict(&self) -> Option<Stat> {
        let mut state = self.state.try_lock().ok()?;
        let size = state.wal.size_if_all_unsent()?;
        let stored = self.shared.leases.cache.attributes(Ino(self.ino));
        let stored = stored.filter(|stored| stored.version == 1 && stored.size == 0)?;
        let times = state.times.as_mut()?;
        times.is_shown = true;
        Some(Stat {
            size,
            modified: times.written,
            changed: stored.changed.max(times.written),
            ..stored
        })
    }
}
