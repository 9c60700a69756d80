//! The state that the local object store's callers, log thread and checkpoint thread share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};

use crate::backlog::Backlog;
use crate::config::LocalConfig;
use crate::disk::{Disk, DiskFile};
use crate::error::Result;
use crate::layout;
use crate::overlay::Overlay;
use crate::relaxed::Flusher;
use crate::reserve::DiskReserve;
use crate::segments::Segments;
use crate::stats::Counters;

#[derive(Debug, nexus_macros::SendSync)]
pub(crate) struct Core {
    pub(crate) config: LocalConfig,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) overlay: RwLock<Overlay>,
    pub(crate) segments: Mutex<Segments>,
    pub(crate) backlog: Backlog,
    pub(crate) counters: Counters,
    pub(crate) room: DiskReserve,
    pub(crate) flusher: Flusher,
    /// Whether the write-ahead log has unflushed records.
    pub(crate) unflushed: AtomicBool,
    /// Whether the log frees its preallocated space when the store is closed.
    pub(crate) shrinks: AtomicBool,
    next_id: AtomicU64,
}

impl Core {
    /// `first_id` must be greater than every staged file id in an existing record.
    pub(crate) fn new(
        config: LocalConfig,
        disk: Arc<dyn Disk>,
        overlay: Overlay,
        segments: Segments,
        backlog: Backlog,
        room: DiskReserve,
        first_id: u64,
    ) -> Result<Self> {
        let flusher = Flusher::new(disk.filesystem_sync()?);
        Ok(Self {
            config,
            disk,
            overlay: RwLock::new(overlay),
            segments: Mutex::new(segments),
            backlog,
            counters: Counters::default(),
            room,
            flusher,
            unflushed: AtomicBool::new(false),
            shrinks: AtomicBool::new(false),
            next_id: AtomicU64::new(first_id),
        })
    }

    /// Returns an id for a staged file. Ids are never reused.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns whether every change so far is durable.
    pub(crate) fn is_durable(&self) -> bool {
        !self.unflushed.load(Ordering::Acquire) && self.overlay.read().unlogged_size().0 == 0
    }

    /// Writes a new file and renames it over the file at `path`.
    pub(crate) fn replace(
        &self,
        path: &str,
        write: impl FnOnce(&dyn DiskFile) -> Result<()>,
    ) -> Result<Arc<dyn DiskFile>> {
        let half = layout::half(self.next_id());
        let file = self.disk.create(&half)?;
        let written = write(&*file).and_then(|()| Ok(self.disk.rename(&half, path)?));
        if let Err(failure) = written {
            // The disk may be full, so remove the partial file. If that fails, the next start
            // removes it.
            drop(self.disk.remove(&half));
            return Err(failure);
        }
        Ok(file)
    }
}
