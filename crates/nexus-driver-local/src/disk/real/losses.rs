//! Flushing of many files at once, and detection of write-back errors.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use super::FilesystemSync;
use crate::os;

#[derive(Debug)]
pub(super) struct RealFilesystemSync {
    root: OwnedFd,
    reports_all_errors: bool,
}

impl RealFilesystemSync {
    /// `root` must be opened only for this listener, because each error is reported once per open
    /// file.
    pub(super) fn new(root: OwnedFd) -> Self {
        let reports_all_errors = os::reports_all_errors(&root);
        Self {
            root,
            reports_all_errors,
        }
    }
}

impl FilesystemSync for RealFilesystemSync {
    fn sync_all(&self) -> io::Result<()> {
        Ok(os::syncfs(&self.root)?)
    }

    fn reports_all_errors(&self) -> bool {
        self.reports_all_errors
    }
}

/// Calls `work` for each index below `count`, on several threads. Concurrent flushes can share one
/// flush of the device.
pub(super) fn in_parallel<T: Send>(count: usize, work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    const THREADS_MAX: usize = 32;
    let next = AtomicUsize::new(0);
    let take = || {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let done = numbers
            .take_while(|at| *at < count)
            .map(|at| (at, work(at)));
        done.collect::<Vec<_>>()
    };
    let mut done = thread::scope(|scope| {
        let helpers = 1..count.min(THREADS_MAX);
        // If a thread cannot be started, the remaining threads do its work.
        let helpers = helpers.map_while(|_| thread::Builder::new().spawn_scoped(scope, take).ok());
        let helpers: Vec<_> = helpers.collect();
        let mut done = take();
        for helper in helpers {
            done.extend(helper.join().expect("a flush does not panic"));
        }
        done
    });
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, answer)| answer).collect()
}
