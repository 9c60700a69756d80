//! The mount points of a zone that are in use, and the pause that a split needs.
//!
//! The tree stores a mount point as an inode of the kind [`MOUNT`](crate::records::MOUNT), and does
//! not know where it leads. The layer that follows mounts registers the ones that lead somewhere,
//! so that commits can protect them. An unregistered one, such as one that an undo brought back, is
//! only an empty directory that accepts no entries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nexus_kernel::Result;
use parking_lot::RwLock;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard};

use crate::view::View;

/// The inodes of the mount points that are in use.
#[derive(Default)]
pub struct MountPoints {
    inodes: RwLock<BTreeSet<u64>>,
    was_removed: AtomicBool,
    /// Read-locked by every commit that changes files.
    commits: Arc<tokio::sync::RwLock<()>>,
}

impl MountPoints {
    /// Registers a mount point. Call this before the commit that creates it.
    pub fn insert(&self, ino: u64) {
        self.inodes.write().insert(ino);
    }

    /// Ends the protection of a mount point.
    pub fn remove(&self, ino: u64) {
        self.inodes.write().remove(&ino);
    }

    /// Returns whether an inode is a mount point that is in use.
    pub fn contains(&self, ino: u64) -> bool {
        self.inodes.read().contains(&ino)
    }

    /// Returns whether no mount point is in use.
    pub fn is_empty(&self) -> bool {
        self.inodes.read().is_empty()
    }

    /// Returns whether a commit may have removed a mount point since the last call.
    pub fn take_removal(&self) -> bool {
        self.was_removed.load(Ordering::Relaxed) && self.was_removed.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn note_removal(&self) {
        self.was_removed.store(true, Ordering::Release);
    }

    /// Waits for the commits in flight, and holds back further changes of files until the guard is
    /// dropped.
    pub async fn pause_commits(&self) -> OwnedRwLockWriteGuard<()> {
        Arc::clone(&self.commits).write_owned().await
    }

    pub(crate) async fn admit_commit(&self) -> OwnedRwLockReadGuard<()> {
        Arc::clone(&self.commits).read_owned().await
    }
}

#[nexus_macros::declare_send]
impl View<'_> {
    /// Returns the path and the chain of each mount point in use that is one of `directories` or is
    /// below one.
    pub async fn mounts_in(&self, directories: &[u64]) -> Result<Vec<(String, Vec<u64>)>> {
        let inodes: Vec<u64> = self.tree.mounts.inodes.read().iter().copied().collect();
        let mut found = Vec::new();
        for ino in inodes {
            let place = self.path_of(ino).await?;
            found.extend(place.filter(|(_, chain)| directories.iter().any(|d| chain.contains(d))));
        }
        Ok(found)
    }
}
