//! Tracks the threads that are retrying a path after `ESTALE`, and the inodes that are pinned for
//! them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nexus_types::{Ino, Stat};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::volume::VolumeFile;

/// How long a thread may take to resolve a path and then use the result.
const PIN_FOR: Duration = Duration::from_secs(1);
/// The maximum number of tracked threads, and of pinned inodes.
const KEPT_MAX: usize = 1024;

/// The threads that are retrying a path, and the inodes that are pinned for them.
#[derive(Default)]
pub(crate) struct StaleRetries {
    /// The threads that received `ESTALE`, and when.
    retrying: Mutex<HashMap<u32, Instant>>,
    /// Whether any thread may be retrying. It can be read without the mutex.
    any: AtomicBool,
    kept: Mutex<HashMap<Ino, PinnedInode>>,
}

/// A pinned inode, with its attributes at the time of the lookup.
struct PinnedInode {
    since: Instant,
    stat: Stat,
    /// Holding the file open keeps its inode alive.
    file: Option<Arc<dyn VolumeFile>>,
}

impl StaleRetries {
    pub(super) fn mark_retrying(&self, thread: u32) {
        let mut retrying = self.retrying.lock();
        if retrying.len() >= KEPT_MAX {
            retrying.retain(|_, since| since.elapsed() < PIN_FOR);
        }
        if retrying.len() < KEPT_MAX {
            retrying.insert(thread, Instant::now());
            self.any.store(true, Ordering::Release);
        }
    }

    pub(super) fn is_retrying(&self, thread: u32) -> bool {
        if !self.any.load(Ordering::Acquire) {
            return false;
        }
        let mut retrying = self.retrying.lock();
        retrying.retain(|_, since| since.elapsed() < PIN_FOR);
        self.any.store(!retrying.is_empty(), Ordering::Release);
        retrying.contains_key(&thread)
    }

    /// Pins an inode for a short time.
    pub(super) fn keep(self: &Arc<Self>, stat: &Stat, file: Option<Arc<dyn VolumeFile>>) {
        let mut kept = self.kept.lock();
        if kept.len() < KEPT_MAX {
            let ino = stat.ino;
            let (since, stat) = (Instant::now(), stat.clone());
            kept.insert(ino, PinnedInode { since, stat, file });
            let stale_retries = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(PIN_FOR).await;
                stale_retries.unpin_older_than(PIN_FOR).await;
            });
        }
    }

    /// Returns the attributes of a pinned inode.
    pub(crate) fn kept(&self, ino: Ino) -> Option<Stat> {
        self.kept.lock().get(&ino).map(|kept| kept.stat.clone())
    }

    /// Unpins the inodes that have been pinned for at least `age`.
    pub(crate) async fn unpin_older_than(&self, age: Duration) {
        let is_old = |_: &Ino, kept: &mut PinnedInode| kept.since.elapsed() >= age;
        let old: Vec<_> = self.kept.lock().extract_if(is_old).collect();
        for file in old.into_iter().filter_map(|(_, kept)| kept.file) {
            let ino = file.ino();
            if let Err(error) = file.close().await {
                tracing::debug!(%ino, ?error, "cannot close a file that was pinned for a retried lookup");
            }
        }
    }
}
