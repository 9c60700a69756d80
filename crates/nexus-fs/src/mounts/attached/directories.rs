//! Protects the directories that must not disappear: the ancestors of an attached store, and
//! directories of a bucket that are emptied through the zone.
//!
//! A bucket has a folder only while the folder contains a file or a marker. An imported directory
//! disappears with its folder. A directory that the zone owns, whose record names no object, stays.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Durability, Error, Result};

use super::listing::Dir;
use super::registry::{AttachedStores, without_write_through};
use crate::caller::Caller;
use crate::external::NameChange;
use crate::records::InodeRecord;
use crate::steps::{CustomStep, Step};
use crate::tx::Tx;
use crate::types::{At, Ino};

impl AttachedStores {
    /// Refuses to remove a tree that contains an attached store.
    pub(super) async fn check_removed_trees(&self, changes: &[NameChange<'_>]) -> Result<()> {
        let before = changes.iter().filter_map(|change| change.before.as_ref());
        // The root inode of a deleted tree stays until the tree is purged.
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
                    "a store is attached below this directory; detach it first with \
                     `nexus stores remove`",
                )
                .with("path", path));
            }
        }
        Ok(())
    }

    /// Makes the zone the owner of a bucket's directories, and of their ancestors, before entries
    /// are removed from them, because programs and undo expect them to remain. Returns whether any
    /// changed.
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
            let (_, chain) = without_write_through(caller.place_of(Ino(dir.ino))).await?;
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
        let step = Step::Custom(Box::new(AdoptDirectories(kept)));
        without_write_through(caller.run(step, Durability::Relaxed)).await?;
        Ok(true)
    }
}

/// A step that makes the zone the owner of these directories.
struct AdoptDirectories(BTreeSet<u64>);

#[async_trait]
impl CustomStep for AdoptDirectories {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        for ino in &self.0 {
            if tx.inode(*ino).await?.is_some() {
                tx.inode_mut(*ino).await?.external = None;
            }
        }
        Ok(None)
    }
}
