//! Lookups between paths and inodes, for services that track files by inode.

use async_trait::async_trait;
use nexus_kernel::Result;

use crate::{Action, Context};

/// Finds files in the tree of a zone.
#[async_trait]
pub trait Places: Send + Sync + 'static {
    /// Resolves a path and checks that `who` may perform `action` on it.
    ///
    /// # Errors
    ///
    /// The errors that a stat by the same caller would return.
    async fn find(&self, who: &Context, action: Action, path: &str) -> Result<Place>;

    /// Returns the path of an inode and the inodes on that path, starting at the root. Returns
    /// `None` if the inode is not in the tree.
    async fn way_to(&self, inode: u64) -> Result<Option<(String, Vec<u64>)>>;

    /// Returns a counter for invalidating cached results of [`way_to`](Self::way_to). The counter
    /// changes before any commit returns that may have changed an inode's path. Creating or
    /// removing an inode need not change it. Returns `None` if the implementation has no such
    /// counter.
    fn moves(&self) -> Option<u64> {
        None
    }

    /// Returns up to `limit` paths of a file with hard links, each in the form that
    /// [`way_to`](Self::way_to) returns.
    async fn hard_links(&self, inode: u64, limit: usize) -> Result<Vec<(String, Vec<u64>)>> {
        let _ = (inode, limit);
        Ok(Vec::new())
    }

    /// Returns whether the zone may have a run fork, now or in its history.
    fn has_run_forks(&self) -> bool {
        false
    }

    /// Returns whether the zone may have the fork of a proposal, now or in its history.
    fn has_proposals(&self) -> bool {
        false
    }

    /// Returns whether one of these inodes may be the top directory of a run fork. The test is fast
    /// and has no false negatives.
    fn may_be_run_forks(&self, inodes: &[u64]) -> bool {
        let _ = inodes;
        false
    }

    /// Returns the run forks on a current or historical path, which is given by its inodes. Returns
    /// `None` if the path passes through no run fork.
    async fn run_forks_on(&self, inodes: &[u64]) -> Result<Option<RunForkPath>> {
        let _ = inodes;
        Ok(None)
    }

    /// Returns the inode numbers that copies of `originals` can have in the forks on a path. Some
    /// of these inodes may not exist.
    async fn forked_inodes(&self, path: &[u64], originals: &[u64]) -> Result<Vec<u64>> {
        let _ = (path, originals);
        Ok(Vec::new())
    }
}

/// A path that leads into a [run fork](nexus_api::run_forks).
#[derive(Clone, Debug)]
pub struct RunForkPath {
    /// The inodes of the path, with each inode of a run fork replaced by its original.
    pub originals: Vec<u64>,
    /// For each run fork, outermost first: the index of its top directory in the path, and its
    /// creator as `kind:id`.
    pub forks: Vec<(usize, String)>,
}

/// A resolved file or directory.
#[derive(Clone, Debug)]
pub struct Place {
    /// The path after following symbolic links.
    pub path: String,
    /// The inodes on the path, from the root to the file or directory itself.
    pub inodes: Vec<u64>,
    /// Whether it is a directory.
    pub is_directory: bool,
    /// Whether it is inside an attached store, where inode numbers are not stable.
    pub is_in_store: bool,
    /// The creator, as `kind:id`.
    pub maker: String,
}
