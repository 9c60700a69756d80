//! Tracks the threads that are retrying a path after `ESTALE`, and the inodes that are pinned for
//! them.
//!
//! A retry must not be refused, but it can end without a request, as with `EEXIST`. So a thread is
//! excused only for the inodes that its retry has reached, and the kernel does not cache their
//! names meanwhile. A later system call then has to look them up too.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nexus_types::{Ino, Stat};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::volume::VolumeFile;

/// How long a thread may take between two requests of a retry.
const PIN_FOR: Duration = Duration::from_secs(3);
/// A retry has ended when its thread has made this many lookups.
const LOOKUPS_MAX: usize = 256;
/// The id of every thread outside the mount's PID namespace.
const OUTSIDER: u32 = 0;
/// The maximum number of tracked threads, and of pinned inodes.
const KEPT_MAX: usize = 1024;

/// The threads that are retrying a path, and the inodes that are pinned for them.
#[derive(Default)]
pub(crate) struct StaleRetries {
    /// The threads that received `ESTALE`.
    retrying: Mutex<HashMap<u32, Retry>>,
    /// Whether any thread may be retrying. It can be read without the mutex.
    any: AtomicBool,
    /// Whether an [`OUTSIDER`] has used the mount. Its retry looks like another outsider's first
    /// attempt, so it is never refused, and no name is cached any longer.
    has_outsiders: AtomicBool,
    kept: Mutex<HashMap<Ino, PinnedInode>>,
}

struct Retry {
    active: Instant,
    lookups: usize,
    /// The inode that was refused, and those that the thread has reached since by lookups alone.
    reached: Vec<Ino>,
}

/// A pinned inode, with its attributes at the time of the lookup.
struct PinnedInode {
    since: Instant,
    stat: Stat,
    /// Holding the file open keeps its inode alive.
    file: Option<Arc<dyn VolumeFile>>,
}

impl StaleRetries {
    /// Returns the retries in progress. It takes no lock if there are none.
    fn retries(&self) -> Option<MutexGuard<'_, HashMap<u32, Retry>>> {
        if !self.any.load(Ordering::Acquire) {
            return None;
        }
        let mut retrying = self.retrying.lock();
        retrying.retain(|_, it| it.active.elapsed() < PIN_FOR && it.lookups < LOOKUPS_MAX);
        self.any.store(!retrying.is_empty(), Ordering::Release);
        Some(retrying)
    }

    /// Returns whether a thread is an outsider, and remembers if it is.
    fn note_outsider(&self, thread: u32) -> bool {
        if thread == OUTSIDER && !self.has_outsiders.swap(true, Ordering::Relaxed) {
            tracing::info!(
                "a program outside this PID namespace uses the mount, so the kernel no longer \
                 caches names; for more speed, mount in that program's namespace"
            );
        }
        thread == OUTSIDER
    }

    pub(super) fn mark_retrying(&self, thread: u32, refused: Ino) {
        let mut retrying = self.retries().unwrap_or_else(|| self.retrying.lock());
        if retrying.len() < KEPT_MAX {
            let retry = Retry {
                active: Instant::now(),
                lookups: 0,
                reached: vec![refused],
            };
            retrying.insert(thread, retry);
            self.any.store(true, Ordering::Release);
        }
    }

    pub(super) fn end_retry(&self, thread: u32) {
        if thread != OUTSIDER
            && let Some(mut retries) = self.retries()
        {
            retries.remove(&thread);
        }
    }

    /// Notes that a thread looks up a name in a directory, and returns whether it is retrying.
    pub(super) fn begin_lookup(&self, thread: u32, directory: Ino) -> bool {
        let is_outsider = self.note_outsider(thread);
        let mut retries = self.retries();
        let Some(retry) = retries.as_mut().and_then(|all| all.get_mut(&thread)) else {
            return false;
        };
        if !is_outsider {
            // A path begins at the working directory, a descriptor or the root.
            if retry.lookups == 0 || directory == Ino::ROOT {
                retry.reached.push(directory);
            }
            retry.lookups += 1;
            retry.active = Instant::now();
        }
        true
    }

    /// Notes that a retrying thread has found an inode in a directory.
    pub(super) fn note_found(&self, thread: u32, directory: Ino, found: Ino) {
        if thread != OUTSIDER
            && let Some(mut retries) = self.retries()
            && let Some(retry) = retries.get_mut(&thread)
            && retry.reached.contains(&directory)
        {
            retry.reached.push(found);
            retry.active = Instant::now();
        }
    }

    /// Returns whether a thread must not be refused because of the names that lead to an inode.
    pub(super) fn excuses(&self, thread: u32, ino: Ino) -> bool {
        let has_reached = |retry: &Retry| retry.reached.contains(&ino);
        self.note_outsider(thread)
            || self
                .retries()
                .is_some_and(|all| all.get(&thread).is_some_and(has_reached))
    }

    /// Returns whether the kernel may cache a name of an inode, because no thread is excused for it.
    pub(crate) fn may_cache(&self, ino: Ino) -> bool {
        let has_reached = |retry: &Retry| retry.reached.contains(&ino);
        let retries = self.retries();
        let is_reached = retries.is_some_and(|all| all.values().any(has_reached));
        !is_reached && !self.has_outsiders.load(Ordering::Relaxed)
    }

    /// Pins an inode for a short time.
    pub(super) fn keep(self: &Arc<Self>, stat: &Stat, file: Option<Arc<dyn VolumeFile>>) {
        let (ino, since, stat) = (stat.ino, Instant::now(), stat.clone());
        let (mut kept, pinned) = (self.kept.lock(), PinnedInode { since, stat, file });
        let unused = match kept.len() < KEPT_MAX {
            true => kept.insert(ino, pinned),
            false => Some(pinned),
        };
        let stale_retries = Arc::clone(self);
        tokio::spawn(async move {
            if let Some(unused) = unused {
                unused.close().await;
            }
            tokio::time::sleep(PIN_FOR).await;
            stale_retries.unpin_older_than(PIN_FOR).await;
        });
    }

    /// Returns the attributes of a pinned inode.
    pub(crate) fn kept(&self, ino: Ino) -> Option<Stat> {
        self.kept.lock().get(&ino).map(|kept| kept.stat.clone())
    }

    /// Unpins the inodes that have been pinned for at least `age`.
    pub(crate) async fn unpin_older_than(&self, age: Duration) {
        let is_old = |_: &Ino, kept: &mut PinnedInode| kept.since.elapsed() >= age;
        let old: Vec<_> = self.kept.lock().extract_if(is_old).collect();
        for (_, pinned) in old {
            pinned.close().await;
        }
    }
}

impl PinnedInode {
    async fn close(self) {
        if let Some(file) = self.file
            && let Err(error) = file.close().await
        {
            let ino = self.stat.ino;
            tracing::debug!(%ino, ?error, "cannot close a file that was pinned for a retried lookup");
        }
    }
}
