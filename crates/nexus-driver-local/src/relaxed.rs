//! Flushing of staged files that were written with relaxed durability, and rewriting them if the
//! flush fails.

use std::io::{self, IoSlice};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::core::Core;
use crate::disk::{DiskFile, FilesystemSync};
use crate::error::{Failure, Result};
use crate::layout;

/// The number of bytes that are read at a time when a file is rewritten.
const PIECE_BYTES: usize = 1 << 20;

/// The contents of a staged file that has no log record yet.
#[derive(Debug)]
pub(crate) struct UnflushedFile {
    size: u64,
    /// The CRC-32 of the whole file.
    crc: u32,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Opened before the contents were written, so that a flush reports write-back errors.
    file: Arc<dyn DiskFile>,
    flushed: Flushed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flushed {
    NotYet,
    /// The whole file is on the disk.
    Whole,
    /// Write-back failed. Part of the file is only in the page cache, and further flushes would
    /// falsely report success.
    InPart,
}

/// Serialises the flushes of relaxed blobs, because each write-back error is reported only once.
#[derive(Debug)]
pub(crate) struct Flusher(Mutex<Box<dyn FilesystemSync>>);

impl UnflushedFile {
    pub(crate) fn new(file: Arc<dyn DiskFile>, size: u64, crc: u32) -> Self {
        let state = State {
            file,
            flushed: Flushed::NotYet,
        };
        Self {
            size,
            crc,
            state: Mutex::new(state),
        }
    }

    fn is(&self, flushed: Flushed) -> bool {
        self.state.lock().flushed == flushed
    }

    fn learn(&self, answer: &io::Result<()>) {
        self.state.lock().flushed = match answer {
            Ok(()) => Flushed::Whole,
            Err(_) => Flushed::InPart,
        };
    }

    /// Copies the contents to a new file that replaces staged file `id`. The checksum is verified,
    /// because the pages may have been evicted since write-back failed.
    fn write_again(&self, core: &Core, id: u64) -> Result<()> {
        let new = core.replace(&layout::staged(id), |new| {
            self.copy_to(new)?;
            Ok(new.sync()?)
        })?;
        *self.state.lock() = State {
            file: new,
            flushed: Flushed::Whole,
        };
        Ok(())
    }

    fn copy_to(&self, new: &dyn DiskFile) -> Result<()> {
        let old = Arc::clone(&self.state.lock().file);
        let (mut at, mut crc) = (0, crc32fast::Hasher::new());
        while at < self.size {
            let piece = old.read_at(at, PIECE_BYTES)?;
            if piece.is_empty() {
                break;
            }
            crc.update(&piece);
            new.write_at(&mut [IoSlice::new(&piece)], at)?;
            at += piece.len() as u64;
        }
        match at == self.size && crc.finalize() == self.crc {
            true => Ok(()),
            false => Err(Failure::lost()),
        }
    }
}

impl Flusher {
    /// Creates the flusher, which must exist before any relaxed blob is written.
    pub(crate) fn new(listener: Box<dyn FilesystemSync>) -> Self {
        Self(Mutex::new(listener))
    }
}

impl Core {
    /// Makes the contents of all staged files without a log record durable. Returns their ids, for
    /// [`Change::Log`](crate::queue::Change::Log).
    pub(crate) fn flush_staged(&self) -> Result<Vec<u64>> {
        /// Above this number of files, one flush of the whole filesystem is cheaper.
        const SINGLE_FLUSHES_MAX: usize = 4;
        let listener = self.flusher.0.lock();
        let staged = self.overlay.read().unlogged();
        let new = staged.iter().map(|(_, relaxed)| relaxed);
        let new: Vec<_> = new.filter(|relaxed| relaxed.is(Flushed::NotYet)).collect();
        let at_once = new.len() > SINGLE_FLUSHES_MAX && listener.sync_all().is_ok();
        if at_once && listener.reports_all_errors() {
            new.iter().for_each(|relaxed| relaxed.learn(&Ok(())));
        } else {
            let files = new.iter().map(|relaxed| relaxed.state.lock().file.clone());
            let answers = self.disk.sync_each(&files.collect::<Vec<_>>(), &[]);
            for (relaxed, answer) in new.iter().zip(&answers) {
                relaxed.learn(answer);
            }
        }
        for (id, relaxed) in &staged {
            if relaxed.is(Flushed::InPart) {
                self.write_again(*id, relaxed)?;
            }
        }
        Ok(staged.into_iter().map(|(id, _)| id).collect())
    }

    fn write_again(&self, id: u64, relaxed: &UnflushedFile) -> Result<()> {
        relaxed.write_again(self, id)?;
        if self.overlay.read().unlogged_entry(id).is_none() {
            // The blob was replaced meanwhile. Its file may have been removed before the copy was
            // renamed into place.
            drop(self.disk.remove(&layout::staged(id)));
        }
        Ok(())
    }
}
