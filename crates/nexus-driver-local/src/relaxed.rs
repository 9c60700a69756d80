//! Flushing of staged files that were written with relaxed durability, and rewriting them if the
//! flush fails.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

use nexus_kernel::Timestamp;
use parking_lot::Mutex;
use rustix::io::Errno;

use crate::core::Core;
use crate::disk::{DiskFile, FilesystemSync};
use crate::error::{Failure, Result};
use crate::layout;

/// The number of bytes that are read at a time when a file is rewritten.
const PIECE_BYTES: usize = 1 << 20;
/// Once this many bytes of staged files wait for a flush, one starts in the background.
const EARLY_FLUSH_BYTES: u64 = 16 << 20;
/// Only this many bytes at the start of a stream stay in the page cache. The rest frees its pages
/// for the following blobs, which is cheaper than fresh pages and evicts no other files.
const STREAM_CACHED_BYTES: u64 = 64 << 20;
/// A stream ends when it takes longer than this to stage [`EARLY_FLUSH_BYTES`].
const STREAM_STEP_NANOS: i64 = 1_000_000_000;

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
pub(crate) struct Flusher {
    listener: Mutex<Listener>,
    /// The size of the files that were staged since the last flush began.
    waiting_bytes: AtomicU64,
    /// The thread of the last flush in the background.
    early: Mutex<Option<JoinHandle<()>>>,
    stream: Mutex<Stream>,
}

/// The latest relaxed blobs that were staged in quick succession.
#[derive(Debug, Default)]
struct Stream {
    bytes: u64,
    /// When the stream began, or last completed a step of [`EARLY_FLUSH_BYTES`].
    stepped: Timestamp,
}

impl Stream {
    fn add(&mut self, size: u64, now: Timestamp) {
        if now.0.saturating_sub(self.stepped.0) > STREAM_STEP_NANOS {
            (self.bytes, self.stepped) = (0, now);
        }
        if self.bytes % EARLY_FLUSH_BYTES + size >= EARLY_FLUSH_BYTES {
            self.stepped = now;
        }
        self.bytes += size;
    }
}

#[derive(Debug)]
struct Listener {
    filesystem: Box<dyn FilesystemSync>,
    /// Whether a flush of the filesystem has ever failed. The lost data may belong to a file that
    /// was still being staged, and from then on only that file's own flush reports the loss.
    has_failed: bool,
}

impl Listener {
    /// Flushes the filesystem, and returns whether that proves every staged file to be durable.
    fn flush_all(&mut self) -> bool {
        self.has_failed |= self.filesystem.sync_all().is_err();
        !self.has_failed && self.filesystem.reports_all_errors()
    }
}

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
            let piece = match old.read_at(at, PIECE_BYTES) {
                // Evicted pages that never reached the disk read as zeros or, on newer kernels, fail.
                Err(why) if Errno::from_io_error(&why) == Some(Errno::IO) => break,
                piece => piece?,
            };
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
    pub(crate) fn new(filesystem: Box<dyn FilesystemSync>) -> Self {
        let listener = Listener {
            filesystem,
            has_failed: false,
        };
        Self {
            listener: Mutex::new(listener),
            waiting_bytes: AtomicU64::new(0),
            early: Mutex::new(None),
            stream: Mutex::default(),
        }
    }

    /// Waits for the flush in the background, if there is one.
    pub(crate) fn join(&self) {
        let early = self.early.lock().take();
        if let Some(thread) = early {
            drop(thread.join());
        }
    }
}

impl Core {
    /// Counts a relaxed blob of this size, and starts a flush in the background if one is due. The
    /// disk then empties its own cache while the writer continues, and not only when it waits.
    pub(crate) fn flush_early(self: &Arc<Self>, size: u64, now: Timestamp) {
        let flusher = &self.flusher;
        flusher.stream.lock().add(size, now);
        if flusher.waiting_bytes.fetch_add(size, Ordering::Relaxed) + size < EARLY_FLUSH_BYTES {
            return;
        }
        let mut early = flusher.early.lock();
        if early.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return;
        }
        let core = Arc::clone(self);
        let flush = move || {
            // Each file remembers its failure, so the flush that a caller waits for reports it.
            if let Err(failure) = core.flush_staged() {
                tracing::warn!(?failure, "could not flush new contents yet");
            }
        };
        // If no thread can be started, that later flush does all the work.
        let builder = thread::Builder::new().name("objects-flush".into());
        *early = builder.spawn(flush).ok();
    }

    /// Makes the contents of all staged files without a log record durable. Returns their ids, for
    /// [`Change::Log`](crate::queue::Change::Log).
    pub(crate) fn flush_staged(&self) -> Result<Vec<u64>> {
        /// Above this number of files, one flush of the whole filesystem is cheaper.
        const SINGLE_FLUSHES_MAX: usize = 4;
        let mut listener = self.flusher.listener.lock();
        self.flusher.waiting_bytes.store(0, Ordering::Relaxed);
        let staged = self.overlay.read().unlogged();
        let new = staged.iter().map(|(_, relaxed)| relaxed);
        let new: Vec<_> = new.filter(|relaxed| relaxed.is(Flushed::NotYet)).collect();
        if new.len() > SINGLE_FLUSHES_MAX && listener.flush_all() {
            new.iter().for_each(|relaxed| relaxed.learn(&Ok(())));
        } else {
            let files = new.iter().map(|relaxed| relaxed.state.lock().file.clone());
            let answers = self.disk.sync_each(&files.collect::<Vec<_>>(), &[]);
            for (relaxed, answer) in new.iter().zip(&answers) {
                relaxed.learn(answer);
            }
        }
        if self.flusher.stream.lock().bytes > STREAM_CACHED_BYTES {
            // A file whose flush has failed is written again from its cached pages.
            for relaxed in new.iter().filter(|relaxed| relaxed.is(Flushed::Whole)) {
                relaxed.state.lock().file.evict();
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
