//! Scans an attached store for external changes, in an order that lets the scan resume.

use async_trait::async_trait;
use nexus_api::StoreSync;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Action;
use serde::{Deserialize, Serialize};

use crate::checkpoint::Checkpoint;
use crate::path;
use crate::session::Session;
use crate::types::At;

/// The position of a scan of an attached store. The default value is its beginning.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SyncCursor {
    /// What the scan has found so far.
    pub found: StoreSync,
    /// The inodes from the top of the scan down to the next directory. Directories are scanned in the
    /// order of these lists.
    next: Vec<u64>,
}

struct WithoutPosition<'a>(&'a dyn Checkpoint<StoreSync>);

#[async_trait]
impl Checkpoint<SyncCursor> for WithoutPosition<'_> {
    async fn reached(&self, cursor: &SyncCursor) -> Result<()> {
        self.0.reached(&cursor.found).await
    }
}

#[compile_once]
impl Session {
    /// Lists everything below a directory of an attached store, and imports the external changes.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights, `NotFound` if the path is not in an
    /// attached store, and any error from the store.
    pub async fn sync_store(&self, path: &str) -> Result<StoreSync> {
        self.sync_store_with(path, &()).await
    }

    /// Works like [`sync_store`](Self::sync_store), and calls `checkpoint` between directories.
    ///
    /// # Errors
    ///
    /// The same as [`sync_store`](Self::sync_store), and any error from the checkpoint.
    pub async fn sync_store_with(
        &self,
        path: &str,
        checkpoint: &dyn Checkpoint<StoreSync>,
    ) -> Result<StoreSync> {
        self.sync_store_from(path, SyncCursor::default(), &WithoutPosition(checkpoint))
            .await
    }

    /// Works like [`sync_store_with`](Self::sync_store_with), from a cursor that the checkpoint of an
    /// earlier scan received. Only the directories above that position are listed again.
    ///
    /// # Errors
    ///
    /// As [`sync_store_with`](Self::sync_store_with).
    pub async fn sync_store_from(
        &self,
        path: &str,
        from: SyncCursor,
        checkpoint: &dyn Checkpoint<SyncCursor>,
    ) -> Result<StoreSync> {
        let stores = self.stores().await?;
        let top = self.directory_to_sync(path).await?;
        let mut cursor = match from.next.first() == Some(&top) {
            true => from,
            false => SyncCursor::default(),
        };
        let (from, mut pending) = (cursor.next.clone(), vec![(0, top)]);
        while let Some((depth, dir)) = pending.pop() {
            cursor.next.truncate(depth);
            cursor.next.push(dir);
            let was_scanned = cursor.next < from;
            if was_scanned && !from.starts_with(&cursor.next) {
                continue;
            }
            self.caller.check_may_continue()?;
            if depth > 0 && !was_scanned {
                checkpoint.reached(&cursor).await?;
            }
            let counted = (cursor.found.names, cursor.found.hidden);
            let mut below = stores.compare(dir, &mut cursor.found).await?;
            if was_scanned {
                (cursor.found.names, cursor.found.hidden) = counted;
            }
            below.sort_unstable();
            pending.extend(below.into_iter().rev().map(|dir| (depth + 1, dir)));
        }
        Ok(cursor.found)
    }

    /// Works like [`sync_store`](Self::sync_store) for the direct entries of one directory. The
    /// result lists its subdirectories.
    ///
    /// # Errors
    ///
    /// As [`sync_store`](Self::sync_store).
    pub async fn sync_directory(&self, path: &str) -> Result<StoreSync> {
        let stores = self.stores().await?;
        let (top, path) = (self.directory_to_sync(path).await?, path::normalize(path)?);
        let (view, mut sync) = (self.view(At::Latest).await?, StoreSync::default());
        for dir in stores.compare(top, &mut sync).await? {
            self.caller.check_may_continue()?;
            if let Some(inode) = view.inode(dir).await? {
                sync.directories.push(path::join(path, &inode.record.name));
            }
        }
        sync.directories.sort_unstable();
        Ok(sync)
    }

    async fn directory_to_sync(&self, path: &str) -> Result<u64> {
        let (path, view) = (path::normalize(path)?, self.view(At::Latest).await?);
        let found = self
            .resolve_permitted(&view, Action::Write, path, false)
            .await?;
        Ok(found.ino)
    }
}
