//! The mount points of a zone that are in use, and the pause that a split needs.
//!
//! The tree stores a mount point as an inode of the kind [`MOUNT`](crate::records::MOUNT), and does
//! not know where it leads. The layer that follows mounts registers the ones that lead somewhere,
//! so that commits can protect them. An unregistered one, such as one that an undo brought back, is
//! only an empty directory that accepts no entries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use parking_lot::RwLock;
use tokio::sync::{Notify, OwnedRwLockReadGuard, OwnedRwLockWriteGuard};

use crate::forks::is_forked;
use crate::view::View;

/// Whose work an undo reverts in every zone. If both fields are empty, that is nobody's.
#[derive(Clone, Default)]
pub struct Authors {
    /// The session, if the undo is limited to one.
    pub session: Option<String>,
    /// The actors, if the undo is limited to some.
    pub actors: Vec<String>,
}

/// Answers for the files behind a mount point that is about to be removed like a directory.
#[async_trait]
pub trait MountedFiles: Send + Sync {
    /// Returns whether a subzone has no files.
    async fn is_empty(&self, point: u64) -> Result<bool>;

    /// Checks that the roles and hooks in a subzone let the caller remove all of it.
    async fn permit_removal(&self, who: &Context, point: u64) -> Result<()>;

    /// Returns whether a fork has unmerged changes behind a mount point, apart from those of `except`.
    async fn has_work(&self, point: u64, except: &Authors) -> Result<bool>;
}

/// The inodes of the mount points that are in use.
#[derive(Default)]
pub struct MountPoints {
    inodes: RwLock<BTreeSet<u64>>,
    subzones: RwLock<BTreeSet<u64>>,
    /// For each mount point that a split made, the directory that it replaced.
    replaced: RwLock<BTreeMap<u64, u64>>,
    files: OnceLock<Box<dyn MountedFiles>>,
    inserted: Notify,
    was_removed: AtomicBool,
    /// Read-locked by a commit that removes a mount point, from before its last look into the subzone.
    pub(crate) removals: tokio::sync::RwLock<()>,
    /// Read-locked by every commit that changes files.
    commits: Arc<tokio::sync::RwLock<()>>,
}

impl MountPoints {
    /// Registers a mount point. Call this before the commit that creates it.
    pub fn insert(&self, ino: u64) {
        self.inodes.write().insert(ino);
        self.inserted.notify_waiters();
    }

    /// Waits until a mount point is in use.
    pub async fn until_any(&self) {
        let inserted = self.inserted.notified();
        if self.is_empty() {
            inserted.await;
        }
    }

    /// Ends the protection of a mount point.
    pub fn remove(&self, ino: u64) {
        self.inodes.write().remove(&ino);
        self.subzones.write().remove(&ino);
        self.replaced.write().remove(&ino);
    }

    /// Registers the directory that a split replaced with a mount point.
    pub fn insert_split(&self, directory: u64, point: u64) {
        self.replaced.write().insert(point, directory);
    }

    /// Returns the directories that became zones of any kind, each with its mount point.
    pub fn splits(&self) -> Vec<(u64, u64)> {
        let replaced = self.replaced.read();
        replaced.iter().map(|(point, top)| (*top, *point)).collect()
    }

    /// Returns whether the zone has subzones. Removed ones count.
    pub fn has_subzones(&self) -> bool {
        !self.subzones.read().is_empty()
    }

    /// Registers the mount point of a subzone, which is removed like a directory.
    pub fn insert_subzone(&self, ino: u64) {
        self.subzones.write().insert(ino);
        self.insert(ino);
    }

    /// Returns whether an inode is the mount point of a subzone.
    pub fn is_subzone(&self, ino: u64) -> bool {
        self.subzones.read().contains(&ino)
    }

    /// Sets the way to the mounted files, unless there is one.
    pub fn connect(&self, files: impl FnOnce() -> Box<dyn MountedFiles>) {
        self.files.get_or_init(files);
    }

    pub(crate) fn files(&self) -> Result<&dyn MountedFiles> {
        self.files.get().map(|files| &**files).ok_or_else(|| {
            Error::unavailable("the subzones cannot be reached; use a node that serves them")
        })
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

    /// Waits for the commits that are removing a mount point.
    pub async fn await_removals(&self) {
        drop(self.removals.write().await);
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
        let points = self.tree.mounts.inodes.read().iter().copied().collect();
        self.points_in(points, directories).await
    }

    /// Works like [`mounts_in`](Self::mounts_in), for the mount points of subzones alone.
    pub(crate) async fn subzones_in(&self, directories: &[u64]) -> Result<Vec<(String, Vec<u64>)>> {
        let points = self.tree.mounts.subzones.read().iter().copied().collect();
        self.points_in(points, directories).await
    }

    async fn points_in(
        &self,
        points: Vec<u64>,
        directories: &[u64],
    ) -> Result<Vec<(String, Vec<u64>)>> {
        let mut found = Vec::new();
        for ino in points {
            let place = self.path_of(ino).await?;
            found.extend(place.filter(|(_, chain)| directories.iter().any(|d| chain.contains(d))));
        }
        Ok(found)
    }

    /// Returns whether a fork at or below a directory [has work](MountedFiles::has_work) in another zone.
    pub async fn has_mounted_work(&self, directory: u64, except: &Authors) -> Result<bool> {
        let mounts = &self.tree.mounts;
        let mut points: Vec<u64> = mounts.inodes.read().iter().copied().collect();
        points.retain(|ino| is_forked(*ino));
        for point in points {
            if self.path_within(point, directory).await?.is_some()
                && mounts.files()?.has_work(point, except).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
