//! Reads whole directories under a lease, for remote mounts to cache.

use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Target};
pub use nexus_tree::directory_leases::Recall;

use crate::session::Session;
use crate::types::{DirEntry, FileKind, Ino, Stat};

/// The largest directory that can be leased. Its entries fit in one message.
const ENTRIES_MAX: usize = 4096;
/// The number of entries that are read at a time.
pub(super) const PAGE: usize = 1024;

/// A directory that its reader may cache for the term of a lease.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LeasedDirectory {
    /// The attributes of the directory.
    pub stat: Stat,
    /// The directory that [`Session::parent_of`] would return.
    pub parent: Ino,
    /// All entries, with the attributes of files and directories.
    pub entries: Vec<DirEntry>,
}

#[compile_once]
impl Session {
    /// Reads a directory under a lease of five seconds. Until the lease ends, another client's
    /// change to the directory or its entries returns only after the caller has confirmed its
    /// [recall](Self::await_recall), or after one second. The caller is identified by its key and
    /// its request id.
    ///
    /// Returns `None` if the directory has more than 4,096 entries, is in an attached store, or has
    /// anything below it that the caller may not see, or if the zone has too many leases.
    ///
    /// # Errors
    ///
    /// As [`readdir`](Self::readdir), and any error from the metastore.
    pub async fn lease_directory(&self, dir: Ino) -> Result<Option<LeasedDirectory>> {
        let (path, chain) = self.caller.permit_inode(Action::Stat, dir).await?;
        let (tree, above) = (&self.caller.tree, &chain[..chain.len() - 1]);
        if !self.may_lease(&[Action::Stat], &path, &chain).await? {
            return Ok(None);
        }
        let now = tree.clock.now();
        tree.directory_leases
            .announce(&*tree.metastore, now)
            .await?;
        let is_granted = tree.directory_leases.cover(self.context(), &[dir.0], above)
            // A subtree lease may have been granted since this request began.
            && tree.subtree_leases.in_the_way(self.context(), &chain, &[]).is_empty();
        if !is_granted {
            return Ok(None);
        }
        let Some(mut entries) = self.all_entries(dir).await? else {
            return Ok(None);
        };
        let inos: Vec<u64> = entries.iter().map(|entry| entry.ino.0).collect();
        if !tree.directory_leases.cover(self.context(), &inos, &[]) {
            return Ok(None);
        }
        for page in entries.chunks_mut(PAGE) {
            self.add_attributes(page).await?;
        }
        // Whether a caller may read a link's target is decided for each link.
        let links = entries.iter_mut().filter(|it| it.kind == FileKind::Symlink);
        links.for_each(|link| link.stat = None);
        Ok(Some(LeasedDirectory {
            stat: self.getattr(dir).await?,
            parent: self.parent_of(dir).await?,
            entries,
        }))
    }

    /// Returns the entries of a directory, or `None` if it has too many for a lease.
    pub(super) async fn all_entries(&self, dir: Ino) -> Result<Option<Vec<DirEntry>>> {
        let mut entries = Vec::new();
        loop {
            let after = entries.last().map(DirEntry::name);
            let page = self.readdir(dir, after, PAGE).await?;
            if page.is_empty() {
                return Ok(Some(entries));
            }
            entries.extend(page);
            if entries.len() > ENTRIES_MAX {
                return Ok(None);
            }
        }
    }

    /// Returns whether a directory is stored in the zone, and the caller may do all of `actions`
    /// with any name below it.
    pub(super) async fn may_lease(
        &self,
        actions: &[Action],
        path: &str,
        inodes: &[u64],
    ) -> Result<bool> {
        for action in actions {
            match self.caller.permit_below(*action, path, inodes).await {
                Err(error) if error.kind() == Kind::PermissionDenied => return Ok(false),
                permitted => permitted?,
            }
        }
        let (tree, target) = (&self.caller.tree, Target { path, inodes });
        let is_attached = |ino: &u64| tree.external().is_some_and(|stores| stores.holds(*ino));
        // A key that is limited to a prefix sees the directories above it, but not their entries.
        let sees_entries = tree.authorizer.sees_entries(self.context(), target, &[])
            || tree.authorizer.sees_all_below(self.context(), target).await;
        Ok(sees_entries && !inodes.last().is_some_and(is_attached))
    }

    /// Confirms the recalls of the caller's leases up to a sequence number, and waits for the next
    /// recall. The result is empty if none comes within a quarter of a second.
    ///
    /// # Errors
    ///
    /// `NotFound` with the fact `leases` if all leases of the caller have ended.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future keeps the caller's leases.
    pub async fn await_recall(&self, confirmed: u64) -> Result<Recall> {
        let leases = &self.caller.tree.directory_leases;
        leases.await_recall(self.context(), confirmed).await
    }

    /// Ends the caller's directory leases, so that no change waits for it.
    pub fn release_directory_leases(&self) {
        self.caller.tree.directory_leases.release(self.context());
    }
}
