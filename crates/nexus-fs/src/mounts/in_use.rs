//! Finds the locks and the writers that cannot follow a file to another zone. Each path is what follows
//! the path of the inode `top`, and so is empty for that inode itself.

use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::coordination::locks::LockQuery;
use crate::session::Session;
use crate::types::{At, Ino};

#[compile_once]
impl Session {
    /// Returns an entry that is locked, or open for writing other than by the mount with this request id.
    /// This does not check permissions.
    #[doc(hidden)]
    pub async fn find_in_use(&self, top: u64, request_id: Option<&str>) -> Result<Option<String>> {
        let written = self.zone.handles.written_by_others(request_id);
        match self.first_within(top, written).await? {
            None => self.find_locked(top).await,
            found => Ok(found),
        }
    }

    /// Returns an entry that has a file lock or a lease.
    pub(super) async fn find_locked(&self, top: u64) -> Result<Option<String>> {
        let locked = Vec::from_iter(self.zone.file_locks.locked());
        if let Some(found) = self.first_within(top, locked).await? {
            return Ok(Some(found));
        }
        let (top, _) = self.caller.place_of(Ino(top)).await?;
        let mut query = LockQuery {
            path_prefix: Some(top.clone()),
            limit: 1,
            ..LockQuery::default()
        };
        loop {
            let page = self.list_locks(query.clone()).await?;
            if let Some(lock) = page.locks.first() {
                return Ok(Some(after(&top, lock.path.as_deref().unwrap_or_default())));
            }
            if page.next.is_none() {
                return Ok(None);
            }
            query.cursor = page.next;
        }
    }

    async fn first_within(&self, top: u64, inos: Vec<u64>) -> Result<Option<String>> {
        let view = self.zone.view(At::Latest).await?;
        for ino in inos {
            if let Some((path, _)) = view.path_within(ino, top).await? {
                return Ok(Some(after(&self.caller.place_of(Ino(top)).await?.0, &path)));
            }
        }
        Ok(None)
    }
}

fn after(top: &str, path: &str) -> String {
    path.strip_prefix(top).unwrap_or_default().to_owned()
}
