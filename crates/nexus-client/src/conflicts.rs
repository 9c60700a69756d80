//! The calls with which a FUSE mount shows and resolves the conflicts of eventual zones.

use nexus_api::{ListConflicts, ListMounts, ResolveConflict, SiteConflict, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;

#[doc(hidden)]
#[compile_once]
impl Client {
    /// Returns the paths of the mounted zones.
    pub async fn mount_points(&self) -> Result<Vec<String>> {
        let mounts = self.call(ListMounts::default()).await?;
        Ok(mounts.into_iter().map(|mount| mount.path).collect())
    }

    /// Returns the conflicts of up to `limit` files at or below a path, in that path's zone.
    pub async fn first_conflicts(&self, path: &str, limit: usize) -> Result<Vec<SiteConflict>> {
        let (path, limit) = (path.to_owned(), Some(limit));
        let page = self.call(ask!(ListConflicts { path, limit })).await?;
        Ok(page.conflicts)
    }

    /// Ends a conflict, after writing the losing content to `restore_to` if that is given.
    pub async fn resolve_conflict(
        &self,
        conflict: &SiteConflict,
        restore_to: Option<String>,
    ) -> Result<()> {
        let request = ask!(ResolveConflict {
            path: conflict.path.clone(),
            etag: Some(conflict.etag.clone()),
            restore_to
        });
        self.call(request).await.map(drop)
    }
}
