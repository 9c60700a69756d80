//! FUSE passthrough: the kernel reads a file directly from its backing file on disk, bypassing the
//! mount.
//!
//! Only immutable files use passthrough. The kernel requires all concurrent opens of an inode to
//! use the same mode and the same backing file, so the first open decides for the later ones.

use std::collections::HashMap;
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fuser::{BackingId, ReplyOpen};
use nexus_types::Ino;
use parking_lot::Mutex;

use crate::history;
use crate::mounted::Core;
use crate::volume::VolumeFile;

/// Tracks which inodes use passthrough.
#[derive(Default)]
pub(crate) struct Passthrough {
    /// Whether the kernel supports passthrough and this process is permitted to use it.
    possible: AtomicBool,
    inodes: Mutex<HashMap<Ino, Users>>,
}

/// The opens of one inode, each counted from before the reply to `open` until its `release`.
struct Users {
    count: usize,
    backing: Option<Arc<BackingId>>,
}

/// An immutable file that is being opened.
pub(super) struct Past {
    ino: Ino,
    backing: Option<File>,
}

impl Passthrough {
    /// Records that the kernel supports passthrough.
    pub(crate) fn allow(&self) {
        self.possible.store(true, Ordering::Relaxed);
    }

    /// Counts an open of the file and returns the backing file that the kernel should read, if any.
    pub(super) fn opened(&self, past: Past, reply: &ReplyOpen) -> Option<Arc<BackingId>> {
        let mut inodes = self.inodes.lock();
        let users = inodes.entry(past.ino).or_insert_with(|| Users {
            count: 0,
            backing: past.backing.and_then(|file| self.back(&file, reply)),
        });
        users.count += 1;
        users.backing.clone()
    }

    /// Counts a close of the file.
    pub(super) fn closed(&self, ino: Ino) {
        let mut inodes = self.inodes.lock();
        let Some(users) = inodes.get_mut(&ino) else {
            return;
        };
        users.count -= 1;
        if users.count == 0 {
            inodes.remove(&ino);
        }
    }

    fn back(&self, file: &File, reply: &ReplyOpen) -> Option<Arc<BackingId>> {
        match reply.open_backing(file) {
            Ok(backing) => Some(Arc::new(backing)),
            Err(error) => {
                // Passthrough needs `CAP_SYS_ADMIN` and a backing filesystem that is not layered.
                // Neither changes while the zone is mounted, so do not try again.
                self.possible.store(false, Ordering::Relaxed);
                tracing::debug!(%error, "FUSE passthrough is unavailable; reads go through the mount");
                None
            }
        }
    }
}

impl Core {
    /// Returns whether an inode is immutable. Other files cannot use passthrough, because readers
    /// must see concurrent writes.
    pub(crate) fn never_changes(&self, ino: Ino) -> bool {
        self.volume.is_past() || history::is_past(ino)
    }

    pub(super) async fn past(&self, file: &dyn VolumeFile) -> Option<Past> {
        let ino = file.ino();
        if !self.never_changes(ino) {
            return None;
        }
        let possible = self.files.passthrough.possible.load(Ordering::Relaxed);
        let backing = if possible {
            file.backing().await
        } else {
            Ok(None)
        };
        let backing = backing.unwrap_or_else(|error| {
            tracing::debug!(%ino, ?error, "cannot determine whether the file has a local backing file");
            None
        });
        Some(Past { ino, backing })
    }
}
