//! The table of open remote files, with background tasks that renew leases and flush old writes.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use nexus_client::{Inodes, Opened, Stat};
use nexus_kernel::Result;
use parking_lot::Mutex;

use crate::closing::{Closing, NAMED_MAX};
use crate::file::OpenFile;

/// How often the leases of handles are renewed. The node expires them after a minute.
const RENEW_EVERY: Duration = Duration::from_secs(10);

/// When all write-ahead logs together reach this size, the largest is flushed.
const ALL_WALS_BYTES_MAX: usize = 128 << 20;
/// Writes to a file that stays open are flushed after this time.
const AGE_MAX: Duration = Duration::from_secs(30);
/// The number of such files that are flushed concurrently.
const AGING_MAX: usize = 16;

type Writers = HashMap<u64, Weak<OpenFile>>;

/// The open files of a volume.
pub(crate) struct OpenFiles {
    /// The files that are open for writing, by inode.
    writers: Mutex<Writers>,
    /// The node's handles, each with the number of its users.
    handles: Mutex<HashMap<u64, usize>>,
    /// The files that the node opened when it created them, and that the kernel has not opened yet.
    made: Mutex<HashMap<u64, Opened>>,
    /// The total size of all write-ahead logs.
    held: AtomicUsize,
    pub(crate) closing: Closing,
}

impl OpenFiles {
    /// Creates the table and starts its background tasks, which run until it is dropped.
    pub(crate) fn start(inodes: Inodes) -> Arc<Self> {
        let files = Arc::new(Self {
            writers: Mutex::default(),
            handles: Mutex::default(),
            made: Mutex::default(),
            held: AtomicUsize::new(0),
            closing: Closing::start(inodes.clone()),
        });
        tokio::spawn(renew(inodes, Arc::downgrade(&files)));
        tokio::spawn(age(Arc::downgrade(&files)));
        files
    }

    /// Adds a handle with one user, unless it is in the table.
    pub(crate) fn add_handle(&self, handle: u64) {
        self.handles.lock().entry(handle).or_insert(1);
    }

    /// Adds a user to a handle. Returns false if the handle is closed or lost.
    pub(crate) fn share_handle(&self, handle: u64) -> bool {
        let mut handles = self.handles.lock();
        let Some(users) = handles.get_mut(&handle) else {
            return false;
        };
        *users += 1;
        true
    }

    /// Removes a user of a handle. After the last, queues the handle to be closed in the background.
    pub(crate) fn close_handle(&self, handle: u64) {
        let mut handles = self.handles.lock();
        let Some(users) = handles.get_mut(&handle) else {
            return;
        };
        *users -= 1;
        if *users == 0 {
            handles.remove(&handle);
            self.closing.add(handle);
        }
    }

    /// Stops renewing a handle, and returns whether it was in the table.
    pub(crate) fn forget_handle(&self, handle: u64) -> bool {
        self.handles.lock().remove(&handle).is_some()
    }

    /// Stores a file that the node opened on creation, for the `open` call that follows.
    pub(crate) fn keep_made(&self, opened: Opened) {
        if let Some(handle) = opened.handle {
            self.add_handle(handle);
            self.made.lock().insert(opened.stat.ino, opened);
        }
    }

    pub(crate) fn take_made(&self, ino: u64) -> Option<Opened> {
        let opened = self.made.lock().remove(&ino)?;
        let known = |handle| self.handles.lock().contains_key(&handle);
        opened.handle.is_some_and(known).then_some(opened)
    }

    /// Returns the open file that all writers of an inode share, creating it for the first writer.
    pub(crate) fn join(&self, ino: u64, make: impl FnOnce() -> Arc<OpenFile>) -> Arc<OpenFile> {
        let mut writers = self.writers.lock();
        if let Some(file) = writers.get(&ino).and_then(Weak::upgrade) {
            file.users.fetch_add(1, Ordering::Relaxed);
            return file;
        }
        let file = make();
        writers.insert(ino, Arc::downgrade(&file));
        file
    }

    /// Works like [`join`](Self::join), but only if the inode has a writer.
    pub(crate) fn join_others(&self, ino: u64) -> Option<Arc<OpenFile>> {
        let writers = self.writers.lock();
        let file = writers.get(&ino)?.upgrade()?;
        file.users.fetch_add(1, Ordering::Relaxed);
        Some(file)
    }

    /// Removes one writer of a file, and returns whether it was the last.
    pub(crate) fn leave(&self, file: &OpenFile) -> bool {
        let mut writers = self.writers.lock();
        let is_last = file.users.fetch_sub(1, Ordering::Relaxed) == 1;
        if is_last {
            forget(&mut writers, file);
        }
        is_last
    }

    /// Removes the file from the table, so that new writers do not share it.
    pub(crate) fn forget_writer(&self, file: &OpenFile) {
        forget(&mut self.writers.lock(), file);
    }

    /// Returns the file if it is open for writing.
    pub(crate) fn writer(&self, ino: u64) -> Option<Arc<OpenFile>> {
        self.writers.lock().get(&ino).and_then(Weak::upgrade)
    }

    fn all_writers(&self) -> Vec<Arc<OpenFile>> {
        let writers = self.writers.lock();
        writers.values().filter_map(Weak::upgrade).collect()
    }

    /// Flushes the largest write-ahead logs until their total size is below the limit.
    pub(crate) async fn make_room(&self) -> Result<()> {
        while self.held.load(Ordering::Relaxed) >= ALL_WALS_BYTES_MAX {
            let fullest = self
                .all_writers()
                .into_iter()
                .max_by_key(|file| file.held());
            let Some(fullest) = fullest.filter(|file| file.held() > 0) else {
                return Ok(());
            };
            let before = fullest.held();
            let flushed = fullest.flush().await;
            // A failed flush that discarded the writes has also freed space.
            if fullest.held() >= before {
                flushed?;
            }
        }
        Ok(())
    }

    /// Sends a file's buffered writes, so that the node's responses include them.
    pub(crate) async fn send(&self, ino: u64) -> Result<()> {
        match self.writer(ino) {
            Some(writer) => writer.send_buffered().await,
            None => Ok(()),
        }
    }

    /// Sends a file's buffered writes, and checks that the node still has the earlier unflushed
    /// ones. Returns the file's attributes if they came with the response.
    pub(crate) async fn settle(&self, ino: u64) -> Result<Option<Stat>> {
        match self.writer(ino) {
            Some(writer) => writer.settle().await,
            None => Ok(None),
        }
    }

    /// Returns whether a file has writes that the node has not received or may have lost.
    pub(crate) fn is_unsettled(&self, ino: u64) -> bool {
        self.writer(ino).is_some_and(|writer| writer.is_written())
    }

    /// Updates the total after the size of one write-ahead log has changed.
    pub(crate) fn count_held(&self, before: usize, now: usize) {
        self.held.fetch_add(now, Ordering::Relaxed);
        self.held.fetch_sub(before, Ordering::Relaxed);
    }

    /// Returns whether any written bytes are unflushed.
    pub(crate) fn holds_any(&self) -> bool {
        self.held.load(Ordering::Relaxed) > 0
    }

    /// Closes the files in `made_before` that the kernel never opened, and returns the inodes to
    /// check next time.
    fn close_made(&self, made_before: &HashSet<u64>) -> HashSet<u64> {
        let mut made = self.made.lock();
        for ino in made_before {
            if let Some(handle) = made.remove(ino).and_then(|opened| opened.handle) {
                self.close_handle(handle);
            }
        }
        made.keys().copied().collect()
    }
}

fn forget(writers: &mut Writers, file: &OpenFile) {
    let is_it = |writer: &Weak<OpenFile>| std::ptr::eq(writer.as_ptr(), file);
    if writers.get(&file.ino()).is_some_and(is_it) {
        writers.remove(&file.ino());
    }
}

/// Periodically flushes files whose writes are older than `AGE_MAX`.
async fn age(files: Weak<OpenFiles>) {
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        let Some(files) = files.upgrade() else { return };
        let mut due = files.all_writers();
        due.retain(|file| file.is_older_than(AGE_MAX));
        let flush = |file: Arc<OpenFile>| async move {
            if let Err(error) = file.flush().await {
                tracing::warn!(
                    ino = file.ino(),
                    ?error,
                    "cannot flush the writes to an open file"
                );
            }
        };
        stream::iter(due)
            .for_each_concurrent(AGING_MAX, flush)
            .await;
    }
}

/// Renews the leases of open handles periodically until the table is dropped.
async fn renew(inodes: Inodes, files: Weak<OpenFiles>) {
    let mut made = HashSet::new();
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        let Some(files) = files.upgrade() else { return };
        made = files.close_made(&made);
        let handles: Vec<u64> = files.handles.lock().keys().copied().collect();
        for handles in handles.chunks(NAMED_MAX) {
            let unknown = inodes.keep_alive(handles.to_vec());
            match tokio::time::timeout(RENEW_EVERY, unknown).await {
                Ok(Ok(unknown)) => unknown.iter().for_each(|handle| {
                    files.forget_handle(*handle);
                }),
                failed => tracing::debug!(?failed, "cannot renew the leases of open files"),
            }
        }
    }
}
