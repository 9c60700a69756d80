//! Answers from the cache alone. These functions do not wait, so a hit builds no future.

use std::sync::Arc;

use smallvec::SmallVec;

use super::View;
use crate::cache::{CachedDentry, CachedInode};
use crate::path;
use crate::tree::Tree;
use crate::types::Ino;

impl Tree {
    /// Returns the latest dentry of a name, or `None` if a store would have to be asked.
    pub fn cached_dentry(&self, parent: u64, name: &str) -> Option<CachedDentry> {
        if self.external_of(parent).is_some() {
            return None;
        }
        let hit = self.cache.dentry(parent, name)?;
        self.count(true);
        Some(hit)
    }
}

impl View<'_> {
    fn shows_the_cache(&self) -> bool {
        self.at.is_none() && !self.fresh && self.overlay.is_none()
    }

    pub(super) fn cached_dentry(&self, parent: u64, name: &str) -> Option<CachedDentry> {
        if !self.shows_the_cache() {
            return None;
        }
        self.tree.cached_dentry(parent, name)
    }

    pub(super) fn cached_inode(&self, ino: u64) -> Option<Arc<CachedInode>> {
        if !self.shows_the_cache() {
            return None;
        }
        let hit = self.tree.cache.inode(ino)?;
        self.tree.count(true);
        Some(hit)
    }

    /// Returns the path of an inode's primary name and the inodes on it, if the cache has all of them.
    pub(crate) fn cached_path_of(&self, ino: u64) -> Option<(String, Vec<u64>)> {
        // The path may be in an attached store that no lookup has recognised yet.
        if self.tree.external().is_some() {
            return None;
        }
        let mut named = SmallVec::<[(u64, Arc<CachedInode>); 16]>::new();
        let (mut here, mut inode, mut bytes) = (ino, self.cached_inode(ino)?, 1);
        while here != Ino::ROOT.0 {
            let parent = inode.record.parent;
            let (dentry, _) = self.cached_dentry(parent, &inode.record.name)??;
            if dentry.ino != here || named.len() > path::DEPTH_MAX {
                return None;
            }
            bytes += 1 + inode.record.name.len();
            named.push((here, inode));
            inode = self.cached_inode(parent)?;
            here = parent;
        }
        let mut path = String::with_capacity(bytes);
        // Callers often add the inode of an entry.
        let mut chain = Vec::with_capacity(named.len() + 2);
        chain.push(Ino::ROOT.0);
        for (ino, inode) in named.iter().rev() {
            path.push('/');
            path.push_str(&inode.record.name);
            chain.push(*ino);
        }
        if path.is_empty() {
            path.push('/');
        }
        Some((path, chain))
    }
}
