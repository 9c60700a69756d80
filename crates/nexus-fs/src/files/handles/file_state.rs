//! The in-memory state of an open file: its draft (the unflushed writes) and how much of the draft
//! has been uploaded to the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use bytes::Bytes;
use nexus_kernel::Timestamp;
use nexus_service_api::Context;
use tokio::sync::Mutex;

use super::draft::Draft;
use crate::cache::CachedInode;
use crate::content::{ChunkReader, ContentStore, Pinned, Placement, Stored, Upload};
use crate::records::InodeRecord;
use crate::types::SetAttributes;

/// Attributes that are committed together with a draft, and the time of their change.
pub(super) type Attributes = (SetAttributes, Timestamp);

/// The state that all handles of an inode share.
pub(crate) struct OpenFile {
    pub(super) ino: u64,
    pub(super) path: String,
    chain: Vec<u64>,
    /// Held while the draft is changed, and for the whole of a write-back.
    pub(super) changing: Mutex<()>,
    /// How much of the content has been uploaded. The uploading task holds this lock, which is
    /// taken after `changing` and before `state`.
    pub(super) progress: Mutex<Option<Progress>>,
    /// Whether a task is spilling the draft to the store.
    pub(super) spilling: AtomicBool,
    /// Whether a split has moved the file to another zone.
    pub(super) has_moved: AtomicBool,
    pub(super) state: Mutex<State>,
    pub(super) reader: ChunkReader,
    /// The draft's memory in bytes, or 0 if there is no draft.
    pub(super) memory: AtomicUsize,
    /// The time of the oldest write in the draft.
    pub(super) since: AtomicI64,
    /// The periodic write-back skips this file until this time.
    pub(super) rests_until: AtomicI64,
    /// The request id under which each writable handle was opened.
    writers: parking_lot::Mutex<Vec<Option<Arc<str>>>>,
}

/// A guard that counts a handle as writable until it is dropped.
pub(super) struct WritableGuard(Arc<OpenFile>, Option<Arc<str>>);

impl Drop for WritableGuard {
    fn drop(&mut self) {
        let mut writers = self.0.writers.lock();
        if let Some(index) = writers.iter().position(|it| *it == self.1) {
            writers.swap_remove(index);
        }
    }
}

pub(super) struct State {
    /// The inode as it was last seen. Reads use it if the inode has been deleted.
    pub(super) inode: Option<Arc<CachedInode>>,
    pub(super) draft: Option<Arc<Draft>>,
    /// The attributes that were set after the draft was begun, and that are committed with it.
    pub(super) attributes: Option<Attributes>,
    /// The caller that wrote the draft, who becomes the author of the version.
    pub(super) writer: Context,
    /// The time of the last write, which is the file's modification time before and after a flush.
    pub(super) written: Timestamp,
    /// No byte below this offset has changed since the upload progress was last updated.
    pub(super) intact: u64,
    /// Pins that protect the draft's spilled chunks from garbage collection.
    pub(super) pins: Vec<Arc<Pinned>>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            inode: None,
            draft: None,
            attributes: None,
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
            has_moved: AtomicBool::new(false),
            state: Mutex::default(),
            reader: ChunkReader::default(),
            memory: AtomicUsize::new(0),
            since: AtomicI64::new(0),
            rests_until: AtomicI64::new(i64::MIN),
            writers: parking_lot::Mutex::default(),
        }
    }

    pub(super) fn writing(self: &Arc<Self>, who: &Context) -> WritableGuard {
        self.writers.lock().push(who.request_id.clone());
        WritableGuard(Arc::clone(self), who.request_id.clone())
    }

    pub(super) fn writers(&self) -> usize {
        self.writers.lock().len()
    }

    /// Returns whether anyone has the file open for writing, apart from the mount with this request id.
    /// A mount adds a dot and a number to its id for each zone that it enters.
    pub(super) fn has_writer_besides(&self, request_id: Option<&str>) -> bool {
        fn mount(id: Option<&str>) -> Option<&str> {
            id?.split('.').next()
        }
        let writers = self.writers.lock();
        writers
            .iter()
            .any(|it| it.is_none() || mount(it.as_deref()) != mount(request_id))
    }

    /// Returns the draft's memory in bytes, or 0 if there is no draft.
    pub(super) fn memory(&self) -> usize {
        self.memory.load(Ordering::Acquire)
    }

    /// Sets the draft's memory and returns the previous value.
    pub(super) fn set_memory(&self, bytes: usize) -> usize {
        self.memory.swap(bytes, Ordering::AcqRel)
    }

    /// Returns whether the draft holds a write from before `then`, unless the file is still pausing
    /// after an earlier write-back.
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

    /// Returns the path that the file was opened by, and the inodes along that path.
    pub(crate) fn place(&self) -> (String, Vec<u64>) {
        (self.path.clone(), self.chain.clone())
    }
}

/// The leading part of a content that has already been uploaded.
pub(super) struct Progress {
    pub(super) upload: Upload,
    /// The version that the draft overlays, which keeps the uploaded chunks referenced.
    over: Form,
}

/// How a content is stored. The same bytes can be stored in several forms, with different chunks.
#[derive(PartialEq, Eq)]
pub(super) struct Form {
    etag: Bytes,
    place: u32,
    /// The id of a delta, or the bytes of an inline content.
    inline: Bytes,
    is_attached: bool,
}

impl Form {
    pub(super) fn of(record: &InodeRecord) -> Self {
        Self {
            etag: record.etag.clone(),
            place: record.place,
            inline: record.inline.clone(),
            is_attached: record.external.is_some(),
        }
    }
}

/// Whether a commit referenced the uploaded chunks of a content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Chunks {
    /// The commit refers to the chunks.
    Listed,
    /// The commit did not need the chunks.
    Unlisted,
}

impl Progress {
    pub(super) fn new(store: &ContentStore, over: &InodeRecord) -> Self {
        Self {
            upload: Upload::new(store),
            over: Form::of(over),
        }
    }

    /// Returns whether the uploaded data is still the beginning of a draft that overlays the
    /// version `over` and is unchanged below `intact`.
    pub(super) fn serves(&self, over: &InodeRecord, intact: u64) -> bool {
        self.over == Form::of(over) && self.upload.size() <= intact
    }

    /// Updates the progress after `content` became the file's version, so the next draft reuses it.
    pub(super) fn committed(
        progress: &mut Option<Self>,
        content: &Stored,
        (form, chunks): (Form, Chunks),
    ) {
        // A manifest that existed before may list other chunks than the uploaded ones.
        let is_manifest = matches!(content.placement, Placement::Chunks(_));
        progress.take_if(|_| is_manifest && chunks == Chunks::Unlisted);
        let Some(progress) = progress else {
            return;
        };
        progress.over = form;
        if chunks == Chunks::Listed {
            progress.upload.committed();
        }
    }
}
