//! Directories that have to stay: those that lead to a store, and those of a bucket that are emptied here.
//!
//! A bucket has a folder only as long as a file or a marker is in it. A directory that was taken in goes with its
//! folder; one that is the zone's own, which its record tells by naming no object, stays.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Durability, Error, Result};

use super::listing::Dir;
use super::registry::{MountedStores, quietly};
use crate::caller::Caller;
use crate::external::NameChange;
use crate::records::InodeRecord;
use crate::steps::{CustomStep, Step};
use crate::tx::Tx;
use crate::types::{At, Ino};

impl MountedStores {
    /// Refuses to remove a tree in which a store is mounted.
    pub(super) async fn check_removed_trees(&self, changes: &[NameChange<'_>]) -> Result<()> {
        let before = changes.iter().filter_map(|change| change.before.as_ref());
        // The top of a tree stays until the tree is cleared away.
        let tops =
            before.filter(|top| top.stays && top.record.as_ref().is_none_or(InodeRecord::is_dir));
        let mut removed: BTreeSet<u64> = tops.map(|top| top.ino).collect();
        for moved in changes.iter().filter_map(|change| change.now.as_ref()) {
            removed.remove(&moved.ino);
        }
        if removed.is_empty() {
            return Ok(());
        }
        for mount in self.all() {
            if let Some((path, chain)) = self.place_of(&mount).await?
                && chain.iter().any(|ino| removed.contains(ino))
            {
                return Err(Error::conflict(
                    "a store is mounted below this directory; unmount it first with `nexus mount-store remove`",
                )
                .with("path", path));
            }
        }
        Ok(())
    }

    /// Makes directories of buckets the zone's own before something is taken out of them, and those above
    /// them: programs and undos count on them to stay. Says whether there were any.
    pub(super) async fn keep_emptied(
        &self,
        changed: &[(Arc<Dir>, &NameChange<'_>)],
    ) -> Result<bool> {
        let caller = Caller::system(self.tree()?);
        let view = caller.tree.view(At::Latest).await?;
        let mut kept = BTreeSet::new();
        for (dir, _) in changed.iter().filter(|(_, change)| change.now.is_none()) {
            if self.store(&dir.mount).await?.has_empty_folders() {
                continue;
            }
            let (_, chain) = quietly(caller.place_of(Ino(dir.ino))).await?;
            for ino in chain {
                let inode = view.inode(ino).await?;
                if inode.is_some_and(|inode| inode.record.external.is_some()) {
                    kept.insert(ino);
                }
            }
        }
        if kept.is_empty() {
            return Ok(false);
        }
        let step = Step::Custom(Box::new(Keeping(kept)));
        quietly(caller.run(step, Durability::Relaxed)).await?;
        Ok(true)
    }
}

/// Makes these directories the zone's own.
struct Keeping(BTreeSet<u64>);

#[async_trait]
impl CustomStep for Keeping {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        for ino in &self.0 {
            if tx.inode(*ino).await?.is_some() {
                tx.inode_mut(*ino).await?.external = None;
            }
        }
        Ok(None)
    }
}
