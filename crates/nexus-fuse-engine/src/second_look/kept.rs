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
const A_MOMENT: Duration = Duration::from_secs(1);
/// The maximum number of tracked threads, and of pinned inodes.
const KEPT_MAX: usize = 1024;

/// The threads that are retrying a path, and the inodes that are pinned for them.
#[derive(Default)]
pub(crate) struct SecondLooks {
    /// The threads that received `ESTALE`, and when.
    sent_back: Mutex<HashMap<u32, Instant>>,
    /// Whether any thread may be retrying. It can be read without the mutex.
    any: AtomicBool,
    kept: Mutex<HashMap<Ino, Kept>>,
}

/// A pinned inode, with its attributes at the time of the lookup.
struct Kept {
    since: Instant,
    stat: Stat,
    /// Holding the file open keeps its inode alive.
    file: Option<Arc<dyn VolumeFile>>,
}

impl SecondLooks {
    pub(super) fn send_back(&self, thread: u32) {
        let mut sent_back = self.sent_back.lock();
        if sent_back.len() >= KEPT_MAX {
            sent_back.retain(|_, since| since.elapsed() < A_MOMENT);
        }
        if sent_back.len() < KEPT_MAX {
            sent_back.insert(thread, Instant::now());
            self.any.store(true, Ordering::Release);
        }
    }

    pub(super) fn is_sent_back(&self, thread: u32) -> bool {
        if !self.any.load(Ordering::Acquire) {
            return false;
        }
        let mut sent_back = self.sent_back.lock();
        sent_back.retain(|_, since| since.elapsed() < A_MOMENT);
        self.any.store(!sent_back.is_empty(), Ordering::Release);
        sent_back.contains_key(&thread)
    }

    /// Pins an inode for a short time.
    pub(super) fn keep(self: &Arc<Self>, stat: &Stat, file: Option<Arc<dyn VolumeFile>>) {
        let mut kept = self.kept.lock();
        if kept.len() < KEPT_MAX {
            let ino = stat.ino;
            let (since, stat) = (Instant::now(), stat.clone());
            kept.insert(ino, Kept { since, stat, file });
            let second_looks = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(A_MOMENT).await;
                second_looks.give_up(A_MOMENT).await;
            });
        }
    }

    /// Returns the attributes of a pinned inode.
    pub(crate) fn kept(&self, ino: Ino) -> Option<Stat> {
        self.kept.lock().get(&ino).map(|kept| kept.stat.clone())
    }

    /// Unpins the inodes that have been pinned for at least `age`.
    pub(crate) async fn give_up(&self, age: Duration) {
        let is_old = |_: &Ino, kept: &mut Kept| kept.since.elapsed() >= age;
        let old: Vec<_> = self.kept.lock().extract_if(is_old).collect();
        for file in old.into_iter().filter_map(|(_, kept)| kept.file) {
            let ino = file.ino();
            if let Err(error) = file.close().await {
                tracing::debug!(%ino, ?error, "cannot close a file that was pinned for a retried lookup");
            }
        }
    }
}
