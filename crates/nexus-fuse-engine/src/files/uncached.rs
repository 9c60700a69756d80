//! Lets the program that creates a file write it past the kernel's page cache (`FOPEN_DIRECT_IO`).
//!
//! This saves a copy and a fresh page for every 4 KiB. Little is lost, because the next open drops the
//! pages of a file whose version has changed. The kernel's `fuse_direct_write_iter` differs from its
//! cached path in three ways:
//!
//! * It drops the pages of the range before and after a write, which keeps mappings current. A cached
//!   `read` in between could see the new size with an old page, so readers bypass the cache too.
//! * It leaves `O_SYNC` and `O_DSYNC` to the mount.
//! * It asks to clear the set-id bits with every write of a user other than root, whatever the mode.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use fuser::{FileHandle, FopenFlags, OpenAccMode, OpenFlags};
use nexus_types::{Ino, Stat};
use parking_lot::Mutex;
use rustix::fs::OFlags;

use super::{Opened, has};

const SET_IDS: u32 = 0o6000;

/// Tracks the files that are written past the page cache.
#[derive(Default)]
pub(crate) struct Uncached {
    possible: AtomicBool,
    writers: Mutex<Writers>,
}

#[derive(Default)]
struct Writers {
    handles: HashMap<u64, Ino>,
    inodes: HashMap<Ino, Inode>,
}

#[derive(Default)]
struct Inode {
    handles: usize,
    /// Whether the kernel has been shown a mode with a set-id bit.
    had_set_ids: bool,
}

/// What the mount must do for a write that has bypassed the page cache.
#[derive(Clone, Copy)]
pub(super) struct Duties {
    pub(super) checks_set_ids: bool,
    pub(super) syncs: bool,
}

impl Writers {
    fn add(&mut self, ino: Ino, file: FileHandle) {
        self.handles.insert(file.0, ino);
        self.inodes.entry(ino).or_default().handles += 1;
    }
}

impl Uncached {
    /// Records that the kernel keeps mappings current for files that bypass its cache.
    pub(crate) fn allow(&self) {
        self.possible.store(true, Ordering::Relaxed);
    }

    /// Lets a new file bypass the cache if it is opened only for ordinary writes. The kernel would
    /// split an append or a synchronous write into more requests than it does with the cache.
    pub(super) fn created(&self, ino: Ino, flags: OpenFlags, opened: &mut Opened) {
        let is_plain = !has(flags, OFlags::APPEND) && !is_synchronous(flags);
        let only_writes = flags.acc_mode() == OpenAccMode::O_WRONLY;
        if is_plain && only_writes && self.possible.load(Ordering::Relaxed) {
            self.writers.lock().add(ino, opened.file);
            opened.hints.insert(FopenFlags::FOPEN_DIRECT_IO);
        }
    }

    /// Lets a reader bypass the cache if a writer of its file does.
    pub(super) fn opened(&self, ino: Ino, flags: OpenFlags, opened: &mut Opened) {
        let mut writers = self.writers.lock();
        if flags.acc_mode() == OpenAccMode::O_WRONLY || !writers.inodes.contains_key(&ino) {
            return;
        }
        if flags.acc_mode() == OpenAccMode::O_RDWR {
            writers.add(ino, opened.file);
        }
        opened.hints.insert(FopenFlags::FOPEN_DIRECT_IO);
    }

    /// Notes that the kernel gets these attributes.
    pub(crate) fn shown(&self, stat: &Stat) {
        if stat.mode & SET_IDS != 0
            && let Some(inode) = self.writers.lock().inodes.get_mut(&stat.ino)
        {
            inode.had_set_ids = true;
        }
    }

    /// Returns `None` if the writes of this handle go through the cache.
    pub(super) fn duties(&self, file: FileHandle, flags: OpenFlags) -> Option<Duties> {
        let writers = self.writers.lock();
        let inode = writers.inodes.get(writers.handles.get(&file.0)?)?;
        Some(Duties {
            checks_set_ids: inode.had_set_ids,
            syncs: is_synchronous(flags),
        })
    }

    pub(super) fn closed(&self, file: FileHandle) {
        let mut writers = self.writers.lock();
        if let Some(ino) = writers.handles.remove(&file.0)
            && let Some(inode) = writers.inodes.get_mut(&ino)
        {
            inode.handles -= 1;
            if inode.handles == 0 {
                writers.inodes.remove(&ino);
            }
        }
    }
}

/// Returns whether the flags have `O_SYNC` or `O_DSYNC`, whose bit is part of `O_SYNC`.
fn is_synchronous(flags: OpenFlags) -> bool {
    OFlags::from_bits_retain(flags.0.cast_unsigned()).intersects(OFlags::SYNC)
}
