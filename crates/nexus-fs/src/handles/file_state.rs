//! What is known of an open file: its draft, and how far that is in the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use bytes::Bytes;
use nexus_kernel::Timestamp;
use nexus_service_api::Context;
use tokio::sync::Mutex;

use super::draft::Draft;
use crate::cache::CachedInode;
use crate::content::{ChunkReader, ContentStore, Pinned, Stored, Upload};

/// The state that all handles of an inode share.
pub(crate) struct OpenFile {
    pub(super) ino: u64,
    pub(super) path: String,
    chain: Vec<u64>,
    /// Held by whoever changes the draft, from the beginning of a write-back to its end.
    pub(super) changing: Mutex<()>,
    /// How far the content is in the store already. Held by whoever carries it on; taken after
    /// `changing` and before the state.
    pub(super) progress: Mutex<Option<Progress>>,
    /// A task spills the draft.
    pub(super) spilling: AtomicBool,
    pub(super) state: Mutex<State>,
    pub(super) reader: ChunkReader,
    /// Bytes that the draft takes; 0 if there is none.
    pub(super) memory: AtomicUsize,
    /// When the oldest write came that is in the draft.
    pub(super) since: AtomicI64,
    /// Until then it is not written back because of its age.
    pub(super) rests_until: AtomicI64,
    /// How many handles may write.
    writers: AtomicUsize,
}

/// A handle that may write, for as long as this lives.
pub(super) struct Writing(Arc<OpenFile>);

impl Drop for Writing {
    fn drop(&mut self) {
        self.0.writers.fetch_sub(1, Ordering::AcqRel);
    }
}

pub(super) struct State {
    /// The inode as last seen: what is read should it be gone.
    pub(super) inode: Option<Arc<CachedInode>>,
    pub(super) draft: Option<Arc<Draft>>,
    /// Who wrote the draft: the author of what it becomes.
    pub(super) writer: Context,
    /// When the draft was last written to: the file's time, before and after it is flushed.
    pub(super) written: Timestamp,
    /// Nothing below here has changed since the progress was last brought up to date.
    pub(super) intact: u64,
    /// Keep from being collected what the draft has spilled.
    pub(super) pins: Vec<Arc<Pinned>>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            inode: None,
            draft: None,
            writer: Context::system(),
            written: Timestamp::default(),
            intact: u64::MAX,
            pins: Vec::new(),
        }
    }
}

impl OpenFile {
    pub(super) fn new(ino: u64, (path, chain): (String, Vec<u64>)) -> Self {
        Self {
            ino,
            path,
            chain,
            changing: Mutex::default(),
            progress: Mutex::default(),
            spilling: AtomicBool::new(false),
            state: Mutex::default(),
            reader: ChunkReader::default(),
            memory: AtomicUsize::new(0),
            since: AtomicI64::new(0),
            rests_until: AtomicI64::new(i64::MIN),
            writers: AtomicUsize::new(0),
        }
    }

    pub(super) fn writing(self: &Arc<Self>) -> Writing {
        self.writers.fetch_add(1, Ordering::AcqRel);
        Writing(Arc::clone(self))
    }

    pub(super) fn writers(&self) -> usize {
        self.writers.load(Ordering::Acquire)
    }

    /// Bytes that the draft takes; 0 if there is none.
    pub(super) fn memory(&self) -> usize {
        self.memory.load(Ordering::Acquire)
    }

    /// Answers what it was before.
    pub(super) fn set_memory(&self, bytes: usize) -> usize {
        self.memory.swap(bytes, Ordering::AcqRel)
    }

    /// Whether something that was written before `then` waits to be written back. Not while
    /// it rests after an earlier time.
    pub(super) fn is_due(&self, now: Timestamp, then: Timestamp) -> bool {
        let since = self.since.load(Ordering::Acquire);
        let rests = now.0 < self.rests_until.load(Ordering::Acquire);
        self.memory() > 0 && since <= then.0 && !rests
    }

    pub(super) fn rest_until(&self, then: Timestamp) {
        self.rests_until.store(then.0, Ordering::Release);
    }

    pub(super) fn ino(&self) -> u64 {
        self.ino
    }

    /// The path it was opened by, and the inodes on it.
    pub(crate) fn place(&self) -> (String, Vec<u64>) {
        (self.path.clone(), self.chain.clone())
    }
}

/// The beginning of a content, in the store.
pub(super) struct Progress {
    pub(super) upload: Upload,
    /// The etag of the version that the draft lies over.
    pub(super) over: Bytes,
}

/// What a commit did with the chunks of a content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Chunks {
    /// It refers to them.
    Listed,
    /// It did not need them.
    Unlisted,
}

impl Progress {
    pub(super) fn new(store: &ContentStore, over: &Bytes) -> Self {
        Self {
            upload: Upload::new(store),
            over: over.clone(),
        }
    }

    /// Whether what is stored is the beginning of a draft over this version, in which nothing
    /// has changed below `intact`.
    pub(super) fn serves(&self, over: &Bytes, intact: u64) -> bool {
        self.over == *over && self.upload.size() <= intact
    }

    /// What a draft over `content` goes on from, now that this is the file's version.
    pub(super) fn committed(progress: &mut Option<Self>, content: &Stored, chunks: Chunks) {
        let Some(progress) = progress else {
            return;
        };
        progress.over = Bytes::copy_from_slice(&content.etag.to_bytes());
        if chunks == Chunks::Listed {
            progress.upload.committed();
        }
    }
}
