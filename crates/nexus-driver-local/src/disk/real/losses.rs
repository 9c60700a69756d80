//! Flushing of many files on Linux, and detection of write-back errors.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use rustix::fs::fstatfs;

use super::FilesystemSync;

/// The filesystems whose `syncfs` fails if any file could not be written back. ext2 to ext4, XFS,
/// Btrfs and F2FS record the error in their superblock (`mapping_set_error` in the kernel's
/// pagemap.h), and tmpfs has no write-back. overlayfs does not check the underlying filesystem, and
/// FUSE servers receive the call only if they opt in.
const ERROR_REPORTING_FILESYSTEMS: [u64; 5] =
    [0xEF53, 0x5846_5342, 0x9123_683E, 0xF2F5_2010, 0x0102_1994];

/// The first kernel version whose `syncfs` reports write-back errors; see syncfs(2).
const ERROR_REPORTING_KERNEL: (u32, u32) = (5, 8);

#[derive(Debug)]
pub(super) struct RealFilesystemSync {
    root: OwnedFd,
    reports_all_errors: bool,
}

impl RealFilesystemSync {
    /// `root` must be opened only for this listener, because each error is reported once per open
    /// file.
    pub(super) fn new(root: OwnedFd) -> Self {
        let reports_all_errors = kernel().is_some_and(|version| version >= ERROR_REPORTING_KERNEL)
            && fstatfs(&root).is_ok_and(|fs| {
                ERROR_REPORTING_FILESYSTEMS.contains(&(fs.f_type as u64 & 0xFFFF_FFFF))
            });
        Self {
            root,
            reports_all_errors,
        }
    }
}

impl FilesystemSync for RealFilesystemSync {
    fn sync_all(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(self.root.as_fd())?)
    }

    fn reports_all_errors(&self) -> bool {
        self.reports_all_errors
    }
}

fn kernel() -> Option<(u32, u32)> {
    let system = rustix::system::uname();
    let mut numbers = system
        .release()
        .to_str()
        .ok()?
        .split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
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
