//! Open files during a split. A write is either committed before the last copy, or refused, so that
//! the mount can repeat it in the new zone.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Action;
use tokio::sync::{OwnedRwLockWriteGuard, RwLockReadGuard};

use super::Handle;
use super::open_inodes::OpenInodes;
use crate::places::gone;
use crate::session::Session;
use crate::types::At;

/// Holds back writes to open files, file locks and subtree leases until it is dropped.
pub(crate) struct WritesPaused {
    _guards: [OwnedRwLockWriteGuard<()>; 2],
}

#[compile_once]
impl Session {
    /// Commits what mounts have deferred or written below `top`, and holds back further writes.
    pub(crate) async fn pause_writes(&self, top: u64) -> Result<WritesPaused> {
        let handles = &self.zone.handles;
        let deferring = Arc::clone(&handles.deferring).write_owned().await;
        self.recall_subtrees(None).await;
        let writes = Arc::clone(&handles.writes).write_owned().await;
        let view = self.zone.view(At::Latest).await?;
        for file in handles.drafted() {
            if view.path_within(file.ino(), top).await?.is_some() {
                file.write_back(self).await?;
            }
        }
        Ok(WritesPaused {
            _guards: [writes, deferring],
        })
    }
}

impl OpenInodes {
    /// Like [`Handle::admit_change`], if a file is being opened for writing.
    pub(super) async fn admit_open(&self, actions: &[Action]) -> Option<RwLockReadGuard<'_, ()>> {
        match actions.contains(&Action::Write) {
            true => Some(self.writes.read().await),
            false => None,
        }
    }

    pub(crate) fn has_unflushed_writes(&self, ino: u64) -> bool {
        self.get(ino).is_some_and(|file| file.memory() > 0)
    }

    /// Makes the handles of an inode fail, because it is now in another zone.
    pub(crate) fn mark_moved(&self, ino: u64) {
        if let Some(file) = self.get(ino) {
            file.has_moved.store(true, Ordering::Release);
        }
    }
}

impl Handle {
    pub(super) fn check_not_moved(&self) -> Result<()> {
        match self.file.has_moved.load(Ordering::Acquire) {
            true => Err(gone(self.file.ino()).with("split_off", true)),
            false => Ok(()),
        }
    }

    /// Waits for the pause of a split to end. No pause begins while the guard exists.
    pub(crate) async fn admit_change(&self) -> Result<RwLockReadGuard<'_, ()>> {
        let admitted = self.session.zone.handles.writes.read().await;
        self.check_not_moved().map(|()| admitted)
    }
}
