//! Reverse lookup from an inode number to its path.

use nexus_kernel::Result;

pub use crate::errors::gone;
use crate::forks::is_forked;
use crate::keys;
use crate::path;
use crate::records::{InodeRecord, unreadable};
use crate::types::Ino;
use crate::view::View;

/// The number of an inode's names to read at a time.
const PAGE: usize = 500;

#[nexus_macros::declare_send]
impl View<'_> {
    /// Returns the root of the detached subtree that contains `dir`, or `None` if `dir` is in the
    /// tree.
    pub async fn detached_top(self, dir: u64) -> Result<Option<u64>> {
        let mut here = dir;
        for _ in 0..path::DEPTH_MAX {
            if here == Ino::ROOT.0 {
                return Ok(None);
            }
            let Some(inode) = self.inode(here).await? else {
                return Ok(None);
            };
            let (parent, name) = (inode.record.parent, &inode.record.name);
            let dentry = self.dentry(parent, name).await?;
            if dentry.is_none_or(|(dentry, _)| dentry.ino != here) {
                return Ok(Some(here));
            }
            here = parent;
        }
        Ok(None)
    }

    /// Returns a path of an inode and the inodes on it. It uses the inode's primary name, or else
    /// the first other name that is in the tree. Returns `None` if the inode is not in the tree.
    pub async fn path_of(&self, ino: u64) -> Result<Option<(String, Vec<u64>)>> {
        self.path_within(ino, Ino::ROOT.0).await
    }

    /// Works like [`path_of`](Self::path_of), but considers only the names at or below `directory`.
    pub async fn path_within(
        &self,
        ino: u64,
        directory: u64,
    ) -> Result<Option<(String, Vec<u64>)>> {
        let cached = self.cached_path_of(ino);
        if let Some(found) = cached.filter(|(_, chain)| chain.contains(&directory)) {
            return Ok(Some(found));
        }
        Box::pin(self.read_path_within(ino, directory)).await
    }

    async fn read_path_within(
        &self,
        ino: u64,
        directory: u64,
    ) -> Result<Option<(String, Vec<u64>)>> {
        let is_within = |(_, chain): &(String, Vec<u64>)| chain.contains(&directory);
        let Some(inode) = self.inode(ino).await? else {
            return Ok(None);
        };
        let InodeRecord {
            parent,
            name,
            links,
            ..
        } = &inode.record;
        let first = self.path_by(ino, *parent, name).await?.filter(is_within);
        if first.is_some() || *links < 2 {
            return Ok(first);
        }
        // The primary name is elsewhere, or in a deleted tree that has not been purged yet.
        if is_forked(ino) {
            for (parent, name) in self.names_of(ino, &inode.record).await? {
                if let Some(found) = self.path_by(ino, parent, &name).await?.filter(is_within) {
                    return Ok(Some(found));
                }
            }
            return Ok(None);
        }
        let mut rows = self.scanner(keys::extra_names(ino), PAGE);
        while let Some(entry) = rows.next_row().await? {
            let other = keys::parse_extra_name(&entry.key);
            let (parent, name) = other.ok_or_else(|| unreadable("name of an inode"))?;
            if let Some(found) = self.path_by(ino, parent, name).await?.filter(is_within) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the path of an inode through one of its names, if that name is in the tree.
    async fn path_by(
        &self,
        ino: u64,
        parent: u64,
        name: &str,
    ) -> Result<Option<(String, Vec<u64>)>> {
        let external = self.tree.external().filter(|_| self.at.is_none());
        let unaware = external.filter(|external| !external.holds(parent));
        let (mut names, mut chain) = (Vec::new(), vec![ino]);
        let (mut here, mut parent, mut name) = (ino, parent, name.to_owned());
        while here != Ino::ROOT.0 {
            let dentry = self.dentry(parent, &name).await?;
            if dentry.is_none_or(|(dentry, _)| dentry.ino != here) || names.len() > path::DEPTH_MAX
            {
                return Ok(None);
            }
            let Some(directory) = self.inode(parent).await? else {
                return Ok(None);
            };
            names.push(name);
            chain.push(parent);
            here = parent;
            (parent, name) = (directory.record.parent, directory.record.name.clone());
        }
        chain.reverse();
        names.reverse();
        // Directories are recognised as part of an attached store during lookups from the root, and
        // this path may not have been looked up since the process started.
        if let Some(external) = unaware {
            for (dir, name) in chain.iter().zip(&names) {
                if external.holds(*dir) {
                    external.freshen(*dir, name).await?;
                }
            }
        }
        Ok(Some((format!("/{}", names.join("/")), chain)))
    }
}
