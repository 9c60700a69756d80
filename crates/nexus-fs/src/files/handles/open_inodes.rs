//! Tracks the inodes that are open in this process and those that are being removed, so that
//! opening and removing an inode exclude each other.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::file_state::OpenFile;

/// The open inodes of a process.
#[derive(Default)]
pub(crate) struct OpenInodes {
    inodes: Mutex<Inodes>,
    /// Wakes the tasks that wait to open an inode when a removal has finished.
    removal_over: Notify,
    /// The total memory of the drafts of all open files, in bytes.
    drafts: AtomicUsize,
    /// Read-locked while a file is opened for writing, written or locked. A split write-locks it.
    pub(super) writes: Arc<tokio::sync::RwLock<()>>,
    /// Write-locked while a split forbids new subtree leases.
    pub(super) deferring: Arc<tokio::sync::RwLock<()>>,
}

#[derive(Default)]
struct Inodes {
    /// The open inodes, each with its number of handles.
    open: HashMap<u64, (Arc<OpenFile>, usize)>,
    /// The inodes that pending commits are removing, each with the number of those commits.
    going: HashMap<u64, usize>,
}

/// The result of closing a handle.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Closed {
    OneOfMany,
    Last,
    /// The handle is the last one and stays open, because another handle left unflushed writes.
    NotYet,
}

impl OpenInodes {
    pub(crate) fn is_open(&self, ino: u64) -> bool {
        self.inodes.lock().open.contains_key(&ino)
    }

    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.inodes.lock().open.keys().copied().collect()
    }

    /// Returns whether an inode is open for writing, or has writes that are not flushed yet.
    pub(crate) fn is_being_written(&self, ino: u64) -> bool {
        let file = self.get(ino);
        file.is_some_and(|file| file.writers() > 0 || file.memory() > 0)
    }

    /// Returns the inodes that are open for writing, other than by the mount with this request id.
    pub(crate) fn written_by_others(&self, request_id: Option<&str>) -> Vec<u64> {
        let inodes = self.inodes.lock();
        let files = inodes.open.values().map(|(file, _)| file);
        files
            .filter(|file| file.has_writer_besides(request_id))
            .map(|file| file.ino())
            .collect()
    }

    /// Marks an inode as being removed. Returns `None` if the inode is open.
    pub(crate) fn begin_removal(self: &Arc<Self>, ino: u64) -> Option<Removal> {
        let mut inodes = self.inodes.lock();
        if inodes.open.contains_key(&ino) {
            return None;
        }
        *inodes.going.entry(ino).or_default() += 1;
        let handles = Arc::clone(self);
        Some(Removal { handles, ino })
    }

    pub(crate) fn get(&self, ino: u64) -> Option<Arc<OpenFile>> {
        let inodes = self.inodes.lock();
        let (file, _) = inodes.open.get(&ino)?;
        (!file.has_moved.load(Ordering::Acquire)).then(|| Arc::clone(file))
    }

    /// Adds a handle. If the inode is being removed, returns a notification to await before looking
    /// it up again.
    pub(super) fn open(
        &self,
        ino: u64,
        place: (String, Vec<u64>),
    ) -> Result<Arc<OpenFile>, Notified<'_>> {
        let mut inodes = self.inodes.lock();
        if inodes.going.contains_key(&ino) {
            return Err(self.removal_over.notified());
        }
        let new = || (Arc::new(OpenFile::new(ino, place)), 0);
        let (file, count) = inodes.open.entry(ino).or_insert_with(new);
        *count += 1;
        Ok(Arc::clone(file))
    }

    /// Removes a handle. The last one is removed only if no writes are unflushed or `all_the_same`
    /// is set.
    pub(super) fn close(&self, file: &OpenFile, all_the_same: bool) -> Closed {
        let mut inodes = self.inodes.lock();
        let Some((_, count)) = inodes.open.get_mut(&file.ino()) else {
            return Closed::OneOfMany;
        };
        if *count > 1 {
            *count -= 1;
            return Closed::OneOfMany;
        }
        if file.memory() > 0 && !all_the_same {
            return Closed::NotYet;
        }
        self.count_draft(file.set_memory(0), 0);
        inodes.open.remove(&file.ino());
        Closed::Last
    }

    /// Returns the total memory of the drafts of all open files, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.drafts.load(Ordering::Relaxed)
    }

    pub(super) fn count_draft(&self, before: usize, now: usize) {
        self.drafts.fetch_add(now, Ordering::Relaxed);
        self.drafts.fetch_sub(before, Ordering::Relaxed);
    }

    /// Works like [`count_draft`](Self::count_draft), but does nothing after the file's last close.
    pub(super) fn count_if_open(&self, file: &OpenFile, now: usize) {
        let inodes = self.inodes.lock();
        let open = inodes.open.get(&file.ino());
        if open.is_some_and(|(open, _)| std::ptr::eq(&raw const **open, file)) {
            self.count_draft(file.set_memory(now), now);
        }
    }

    /// Returns the open files that have a draft.
    pub(super) fn drafted(&self) -> Vec<Arc<OpenFile>> {
        let inodes = self.inodes.lock();
        let files = inodes.open.values().map(|(file, _)| file);
        files
            .filter(|file| file.memory() > 0)
            .map(Arc::clone)
            .collect()
    }

    /// Returns the file with the largest draft, excluding the inodes in `passed`.
    pub(super) fn fullest_but(&self, passed: &[u64]) -> Option<Arc<OpenFile>> {
        let inodes = self.inodes.lock();
        let drafts = inodes.open.values().map(|(file, _)| (file.memory(), file));
        let (_, fullest) = drafts
            .filter(|(memory, file)| *memory > 0 && !passed.contains(&file.ino()))
            .max_by_key(|(memory, _)| *memory)?;
        Some(Arc::clone(fullest))
    }

    /// Removes a handle unless it is the last one. Returns whether it was removed.
    pub(super) fn leave(&self, file: &OpenFile) -> bool {
        let mut inodes = self.inodes.lock();
        let open = inodes.open.get_mut(&file.ino());
        let Some((_, count)) = open.filter(|(_, count)| *count > 1) else {
            return false;
        };
        *count -= 1;
        true
    }
}

/// A guard for an inode that a pending commit removes. The inode cannot be opened while it exists.
pub(crate) struct Removal {
    handles: Arc<OpenInodes>,
    ino: u64,
}

impl Drop for Removal {
    fn drop(&mut self) {
        let going = &mut self.handles.inodes.lock().going;
        if let Some(count) = going.get_mut(&self.ino) {
            *count -= 1;
            if *count == 0 {
                going.remove(&self.ino);
            }
        }
        self.handles.removal_over.notify_waiters();
    }
}
